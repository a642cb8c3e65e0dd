package systemd

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"unicode/utf8"
)

func TestOnlyTheJournalGetsPriorities(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var stat syscall.Stat_t
	if err := syscall.Stat(f.Name(), &stat); err != nil {
		t.Fatal(err)
	}

	for value, want := range map[string]bool{
		fmt.Sprintf("%d:%d", stat.Dev, stat.Ino):   true,
		fmt.Sprintf("%d:%d", stat.Dev+1, stat.Ino): false,
		fmt.Sprintf("%d:%d", stat.Dev, stat.Ino+1): false,

		"": false, "yes": false,
	} {
		t.Setenv("JOURNAL_STREAM", value)
		if got := AtLevel(Stream(f), slog.LevelError) != io.Writer(f); got != want {
			t.Errorf("JOURNAL_STREAM=%s: priorities are added: %t, want %t", value, got, want)
		}
	}
}

func TestTextCannotSetItsPriority(t *testing.T) {
	full := strings.Repeat("x", maxLine)
	for text, want := range map[string]string{ // | separates writes
		"<0>a\n<1>b\n":       "<4><0>a\n<4><1>b\n",
		"a|b\n|c\n":          "<4>ab\n<4>c\n",
		"a\x00<0>b\n":        "<4>a\x00<4><0>b\n",
		full + "\n":          "<4>" + full + "\n",
		full + "<0>a\n":      "<4>" + full + "\n<4><0>a\n",
		full[1:] + "€<0>a\n": "<4>" + full[1:] + "€\n<4><0>a\n",

		full + strings.Repeat("\x80", utf8.UTFMax+1): "<4>" + full + "\x80\x80\x80\x80\n<4>\x80",
	} {
		var out strings.Builder
		w := AtLevel(journalWriter{journal: &journal{out: &out}}, slog.LevelWarn)
		for part := range strings.SplitSeq(text, "|") {
			if n, err := io.WriteString(w, part); n != len(part) || err != nil {
				t.Fatalf("wrote %d of %d bytes: %v", n, len(part), err)
			}
		}
		if got := out.String(); got != want {
			t.Errorf("without the padding: got %q, want %q", strings.ReplaceAll(got, "x", ""), strings.ReplaceAll(want, "x", ""))
		}
	}
}

func TestConcurrentRecordsKeepTheirPriorities(t *testing.T) {
	var out strings.Builder
	log := slog.New(NewHandler(journalWriter{journal: &journal{out: &out}}, func(w io.Writer) slog.Handler {
		return slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug})
	}))

	var loggers sync.WaitGroup
	for level, want := range map[slog.Level]string{
		slog.LevelDebug: "<7>", slog.LevelInfo: "<6>", slog.LevelWarn: "<4>", slog.LevelError: "<3>",
	} {
		loggers.Go(func() {
			for range 100 {
				log.With("component", "a").WithGroup("b").Log(t.Context(), level, "two\nlines", "want", want)
			}
		})
	}
	loggers.Wait()

	if n := strings.Count(out.String(), "\n"); n != 400 {
		t.Errorf("got %d lines, want 400", n)
	}
	for line := range strings.Lines(out.String()) {
		if !strings.HasSuffix(line, "component=a b.want="+line[:3]+"\n") {
			t.Fatalf("wrong priority: %s", line)
		}
	}
}
