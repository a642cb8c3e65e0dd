//go:build sdk

package sdktest

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
)

// takeResumed returns the number of steps that have continued a kept workflow since its last call.
func (p *project) takeResumed() int {
	steps := len(p.read("resumed"))
	p.write("resumed", "")
	return steps
}

// erraticCases are workflows that make one call with a random argument, and wait for an input after their last call.
var erraticCases = []struct {
	name          string
	before, after int  // the other calls
	ownLine       bool // the random call has its own call site
	mayFollow     int  // the calls that may follow it with the cache on
}{
	{"first", 0, 5, false, 0},
	{"late", 20, 5, true, 0},
	{"late-again", 20, 5, true, 0}, // the failed replay must not count as a check of that call site
	{"in-a-loop", 9, 40, false, 10},
	{"before-a-wait", 9, 2, false, 2},
	{"late-before-a-wait", 33, 1, false, 1},
}

func TestNondeterministicWorkflowPausesEarly(t *testing.T) {
	t.Parallel()
	t.Run("serve", func(t *testing.T) {
		inBothLanguages(t, func(t *testing.T, p *project) {
			testErraticCases(t, p.serve("--app", p.program("cached"), "--agent-procs", "1"), true)
		})
	})
	t.Run("dev", func(t *testing.T) {
		inBothLanguages(t, func(t *testing.T, p *project) {
			n := p.newNode("dev", "--app", p.program("cached"), "--agent-procs", "1", "--mqtt", mqtttest.Port(t))
			n.start()
			testErraticCases(t, n, false)
		})
	})
}

func testErraticCases(t *testing.T, n *node, cached bool) {
	for _, c := range erraticCases {
		n.write("log", "")
		n.send("erratic", c.name, "start", object{"before": c.before, "after": c.after, "own_line": c.ownLine})
		n.wantStatus(c.name, "paused", "journal", "cached"+n.extension+":")

		if !cached {
			c.mayFollow = 0
		}
		if followed := len(n.log()) - c.before - 1; followed < 0 || followed > c.mayFollow {
			t.Errorf("%s: %d calls have followed the random one, want at most %d", c.name, followed, c.mayFollow)
		}
	}

	if resumed := n.takeResumed(); (resumed > 0) != cached {
		t.Errorf("%d steps have resumed a workflow; want a cache: %t", resumed, cached)
	}
}

// The other tests of these actions have journals that are too short to be kept during a wait.
func TestKeptWorkflowFollowsRewindRestoreReloadAndCancellation(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serve("--app", p.program("cached"), "--agent-procs", "1")
		n.send("spell", "r", "start", nil)
		n.spell("", "abcdefghij")

		step := n.run("r").Step
		n.spell("abcdefghij", "klm")
		n.rewindAndResume(n.run("r").path(), step)
		n.spell("abcdefghij", "KLM")

		n.direct("backup")
		n.spell("abcdefghijKLM", "nop")
		n.direct("restore")
		n.send("spell", "r", "letter", "N")
		n.retryNote()
		n.spell("abcdefghijKLMN", "OP")

		p.write("version", "3")
		wantText(t, "the refusal", p.cli(1, "reload", "--db", n.db()), "cannot continue run r")
		n.spell("abcdefghijKLMNOP", "qrs")

		p.write("version", "2")
		p.cli(0, "reload", "--db", n.db())
		n.spell("abcdefghijKLMNOPqrs", "tuv")

		n.direct("cancel")
		n.retryNote()
		n.wantStatus("r", "failed")
		p.wantLog(len("tuv"), "undone by version 2")
	})
}

// retryNote retries the call that is uncertain because the history that a restore has lost may have made it.
func (n *node) retryNote() {
	n.t.Helper()
	n.settle()
	n.post("/calls/"+n.onlyCall("note", "uncertain").ID+"/retry", nil)
	n.settle()
}

// spell sends letters to the run r, which must append each to a word, and must use the cache.
func (n *node) spell(word, letters string) {
	n.t.Helper()
	n.write("log", "")

	var want []string
	for _, letter := range letters {
		word += string(letter)
		want = append(want, word)
		n.send("spell", "r", "letter", string(letter))
		n.settle()
	}

	n.wantLog(0, want...)
	if n.takeResumed() == 0 {
		n.t.Fatalf("no step for %s has resumed the workflow", letters)
	}
}

func TestGatherOf1200CallsPerformsEachOnce(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		want := make([]string, 1200)
		for i := range want {
			want[i] = strconv.Itoa(i)
		}
		result, err := json.Marshal(want)
		must(t, err)

		n := p.serve("--app", p.program("cached"))
		n.send("wide", "r", "start", len(want))
		n.wantResult("r", string(result))

		slices.Sort(want)
		if got := slices.Sorted(slices.Values(p.log())); !slices.Equal(got, want) {
			t.Fatalf("the tool has performed %d calls: %v", len(got), got)
		}
	})
}

func TestRunsDoNotShareTheHeaderOfAModulesClient(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		submitted := make(chan struct{})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-submitted: // so the runs overlap
				w.Header().Set("Content-Type", "text/plain")
				_, _ = io.WriteString(w, r.Header.Get("Customer"))
			case <-t.Context().Done():
			}
		}))
		t.Cleanup(server.Close)

		n := p.serve("--app", p.program("cached"), "--agent-procs", "2")
		customers := []string{"a", "b", "c", "d"}
		for _, customer := range customers {
			n.send("export", customer, "start", server.URL)
		}
		close(submitted)

		for _, customer := range customers {
			pages, err := json.Marshal(slices.Repeat([]string{customer}, 30))
			must(t, err)
			n.wantResult(customer, string(pages))
		}
	})
}

func TestDevCachesOnlyConcurrentWorkflowsUnlessTheLimitIsSet(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		for mib, cached := range map[string]string{"": "concurrent", "0": "", "16": "concurrent undeclared"} {
			n := p.newNode("dev", "--app", p.program("cached"), "--mqtt", mqtttest.Port(t))
			n.env = []string{cacheSetting + "=" + mib}
			n.start()

			for _, workflow := range []string{"concurrent", "undeclared"} {
				n.send(workflow, workflow+mib, "start", 30)
				n.wantResult(workflow+mib, "30")
				if resumed := n.takeResumed(); (resumed > 0) != strings.Contains(cached, workflow) {
					t.Errorf("with the limit %q, %d steps have resumed the %s workflow", mib, resumed, workflow)
				}
			}
			n.stop(syscall.SIGTERM)
		}
	})
}
