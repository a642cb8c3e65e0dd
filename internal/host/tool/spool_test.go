package tool

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

func TestOutputBeyondTheBudgetSpills(t *testing.T) {
	t.Parallel()
	for _, usable := range []bool{true, false} {
		var log testkit.Log
		s := &spooler{dir: filepath.Join(t.TempDir(), "tools"), log: log.Logger()}
		if !usable {
			writeFile(t, s.dir, "not a directory")
		}

		spools, want := make([]*spool, 8), make([]strings.Builder, 8)
		for part := range 100 {
			for i := range spools {
				if part == 0 {
					spools[i] = s.newSpool()
				}
				_, _ = io.WriteString(io.MultiWriter(spools[i], &want[i]), strings.Repeat(fmt.Sprint(i, part), 2500))
			}
		}

		withinBudget := s.used.Load() <= int64(spoolBudget+len(spools)*smallOutput)
		if warned := log.Count("keeping it in memory") == 1; withinBudget != usable || warned == usable {
			t.Errorf("usable directory: %t; %d bytes in memory; warned: %t", usable, s.used.Load(), warned)
		}
		if files, _ := os.ReadDir(s.dir); len(files) > 0 {
			t.Errorf("a crash would leave %v", files)
		}

		for i, output := range spools {
			if got, err := output.bytes(); err != nil || string(got) != want[i].String() {
				t.Errorf("output %d has changed: %d bytes, %v", i, len(got), err)
			}
			output.close()
		}
		if used := s.used.Load(); used != 0 {
			t.Errorf("%d bytes are not released", used)
		}
	}
}

// wantSpilled checks that a call keeps its result out of memory when the budget is used up, and releases it afterwards.
func wantSpilled(t *testing.T, s *spooler, call func() (int, loader, error), want string) {
	t.Helper()
	s.dir = t.TempDir()
	s.used.Store(spoolBudget)

	size, load, err := call()
	testkit.Must(t, err)
	testkit.Eventually(t, "the result to be on disk", func() bool { return s.used.Load() <= spoolBudget+smallOutput })
	if size <= smallOutput {
		t.Errorf("the size is %d", size)
	}

	expect(t, outcome(loadNow(size, load, nil)), want)
	testkit.Eventually(t, "the memory to be released", func() bool { return s.used.Load() == spoolBudget })
}

func TestProgramAndWebServiceSpillTheirResults(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("x", 100_000)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, text)
	}))
	defer web.Close()

	program := load(t, Options{Specs: []string{"t=exec:cat"}}).(*execTool)
	wantSpilled(t, program.spooler, func() (int, loader, error) {
		return program.CallDeferred(bounded(t), request("t", text))
	}, `ok: "`+text+`"`)

	service := load(t, Options{Specs: []string{"t=" + web.URL}}).(*httpTool)
	wantSpilled(t, service.spooler, func() (int, loader, error) {
		return service.CallDeferred(bounded(t), request("t", ""))
	}, `ok: "`+text+`"`)
}

func TestMCPServerSpillsItsResults(t *testing.T) {
	eachTransport(t, func(t *testing.T, s *server, _ string) {
		wantSpilled(t, s.spooler, func() (int, loader, error) {
			return s.CallDeferred(bounded(t), request("s.large", `{"N":30000}`))
		}, `ok: "`+strings.Repeat("x", 30000)+`"`)
	})
}
