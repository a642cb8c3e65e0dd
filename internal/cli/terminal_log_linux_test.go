package cli

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"testing"

	hostapp "postrider/internal/host/app"
)

// logOnTerminal returns what appears on a terminal when a command with these arguments calls write.
func logOnTerminal(t *testing.T, args string, write func(*slog.Logger)) string {
	screen, terminal := openTerminal(t)
	logTo(t, terminal, args, write)
	terminal.Close()

	text, _ := io.ReadAll(screen) // it ends with EIO
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

func logTo(t *testing.T, stderr *os.File, args string, write func(*slog.Logger)) {
	t.Helper()
	a := &app{Stdout: io.Discard, Stderr: stderr}
	c, flags, err := a.rootCommand().Find(strings.Fields(args))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(c.ParseFlags(flags), a.prepare(c)); err != nil {
		t.Fatal(err)
	}
	write(a.Log)
}

func logFailedStep(log *slog.Logger) {
	log.With("component", "executor").Warn("step failed", "tenant", "default", "run", "r",
		"err", errors.New("agent says terminal: no paper"))
}

const standardLine = `^time=\S+ level=WARN msg="step failed" component=executor tenant=default run=r ` +
	`err="agent says terminal: no paper"\n$`

func TestDevLogsShortLinesOnATerminal(t *testing.T) {
	const short = `^\d\d:\d\d:\d\d WRN step failed run=r err="no paper"\n$`
	for name, c := range map[string]struct{ args, variable, want string }{
		"colors":      {"dev", "NO_COLOR=", `^\x1b\[.*\x1b\[93mWRN\x1b\[0m step failed .*"no paper"\n$`},
		"NO_COLOR":    {"dev", "NO_COLOR=1", short},
		"dumb":        {"dev", "TERM=dumb", short},
		"debug":       {"dev --log-level debug", "NO_COLOR=1", `WRN step failed component=executor tenant=default run=r`},
		"text":        {"dev --log-format text", "NO_COLOR=", standardLine},
		"environment": {"dev", "POSTRIDER_LOG_FORMAT=text", standardLine},
		"json":        {"dev --log-format json", "NO_COLOR=", `^\{"time":`},
		"serve":       {"serve", "NO_COLOR=", standardLine},
	} {
		t.Run(name, func(t *testing.T) {
			key, value, _ := strings.Cut(c.variable, "=")
			t.Setenv("TERM", "xterm")
			t.Setenv(key, value)

			if got := logOnTerminal(t, c.args, logFailedStep); !regexp.MustCompile(c.want).MatchString(got) {
				t.Errorf("the terminal shows %q, want %s", got, c.want)
			}
		})
	}
}

func TestDevLogsStandardLinesIntoAPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	logTo(t, w, "dev", logFailedStep)
	w.Close()

	if got, _ := io.ReadAll(r); !regexp.MustCompile(standardLine).Match(got) {
		t.Errorf("the pipe has %q", got)
	}
}

func TestLoggedTextCannotControlTheTerminal(t *testing.T) {
	const hostile = "a \x1b[2J \\x1b[2J \u009b2J \xff \uFFFD \u202e \r\n end"
	ownColors := regexp.MustCompile(`\x1b\[(0|2|92)m`)

	for _, noColor := range []string{"", "1"} {
		t.Setenv("TERM", "xterm")
		t.Setenv("NO_COLOR", noColor)
		got := logOnTerminal(t, "dev", func(log *slog.Logger) {
			log.With("topic", hostile).Info("agent stderr", "text", hostile, "err", errors.New(hostile), "list", []string{hostile})
		})

		line := strings.TrimSuffix(ownColors.ReplaceAllString(got, ""), "\n")
		if strings.ContainsAny(line, "\x1b\u009b\u202e\r\n") || strings.Count(line, " end") != 4 {
			t.Errorf("with NO_COLOR=%s, the terminal shows %q", noColor, got)
		}
	}
}

func TestBannerCanBeCopiedFromTheTerminal(t *testing.T) {
	const command = ` send order run-1 --data '{"text":"a\\b"}'`
	got := logOnTerminal(t, "dev", func(log *slog.Logger) {
		example := exampleSend{"order", hostapp.Input{Example: []byte(`{"text": "a\\b"}`)}}
		(&app{Log: log, db: "postrider.db"}).logBanner("http://127.0.0.1:8420/", []exampleSend{example})
	})

	if !strings.Contains(got, "\n  console: http://127.0.0.1:8420/\n") || !strings.Contains(got, command+"\n") {
		t.Errorf("the terminal shows %q", got)
	}
}
