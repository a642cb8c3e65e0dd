package subprocess

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) {
	if status, isLauncher := Launch(); isLauncher {
		os.Exit(status)
	}
	m.Run()
}

// hideShell makes commands use the launcher, in a new working directory with some scripts.
func hideShell(t *testing.T) {
	t.Helper()
	original := findShell
	findShell = func() string { return "" }
	t.Cleanup(func() { findShell = original })

	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"my script": "#!/bin/sh\necho \"$A|$1|$PWD\" | sed \"s,$(pwd),DIR,\"; cat; exit 7\n",
		"by-env":    "#!/missing/env sh\necho \"$0|$1\"\n",
		"by-env-s":  "#!/missing/env -S sh -e\nfalse; echo continued\n",
		"no-python": "#!/missing/env python9\n",
		"no-perl":   "#!/missing/perl\n",
		"bare":      "echo no first line\n",
	} {
		testkit.Must(t, os.WriteFile(name, []byte(text), 0o755))
	}
	testkit.Must(t, os.WriteFile("data", nil, 0o644))
}

func runWithInput(t *testing.T, cmd *exec.Cmd, input string) string {
	t.Helper()
	var stdout, stderr []byte
	p, err := Start(cmd, Options{
		ReadStdout: func(r io.Reader) { stdout, _ = io.ReadAll(r) },
		ReadStderr: func(r io.Reader) { stderr, _ = io.ReadAll(r) },
	})
	testkit.Must(t, err)

	_, _ = io.WriteString(p.Stdin, input)
	_ = p.Stdin.Close()
	<-p.Done
	return p.Status() + ": " + strings.TrimSpace(string(stdout)+string(stderr))
}

func TestCommandsRunWithoutAShell(t *testing.T) {
	hideShell(t)
	for command, want := range map[string]string{
		`A="a b" './my script' "c d"`:       "exit status 7: a b|c d|DIR\ninput",
		`/missing/env A=1 ./my\ script`:     "exit status 7: 1||DIR\ninput",
		`PATH=.:$PATH by-env x`:             "exit status 0: ./by-env|x",
		`./by-env-s`:                        "exit status 1: ",
		`./$POSTRIDER_CALL_TOOL y`:          "exit status 0: ./by-env|y",
		WithDefault(`printenv B`, "B", "2"): "exit status 0: 2",
	} {
		cmd := GatedShellCommand(command)
		cmd.Env = append(cmd.Env, "POSTRIDER_CALL_TOOL=by-env")
		if got := runWithInput(t, cmd, "\ninput"); got != want {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
		if _, err := CheckCommand(command); err != nil {
			t.Errorf("%s: %v", command, err)
		}
	}
}

func TestWhatCannotRunWithoutAShellIsReportedBeforehand(t *testing.T) {
	hideShell(t)
	for _, c := range []struct{ command, status, text string }{
		{`'missing' "$POSTRIDER_CALL_RUN"`, "127", "command missing not found"},
		{`./no-python`, "127", "script ./no-python needs python9, but its interpreter cannot be found"},
		{`./no-perl`, "127", "script ./no-perl starts with #!/missing/perl, but its interpreter cannot be found"},
		{`./data`, "126", "command ./data is not executable"},
		{`./bare`, "126", "script ./bare has no #! line, so it needs a shell, but sh is not installed"},
		{`cat | cat`, "126", `the command needs a shell for the unquoted "|", but sh is not installed`},
	} {
		if checked, err := CheckCommand(c.command); !checked || !errors.Is(err, ErrNoProgram) || err.Error() != c.text {
			t.Errorf("%s: the check returned %t, %v, want %s", c.command, checked, err, c.text)
		}
		if got, want := runWithInput(t, ShellCommand(c.command), ""), "exit status "+c.status+": "+c.text; got != want {
			t.Errorf("%s: got %q, want %q", c.command, got, want)
		}
	}
}

func TestLauncherDoesNotRunACommandWithoutItsLine(t *testing.T) {
	hideShell(t)
	if got := runWithInput(t, GatedShellCommand("echo ran"), ""); got != "exit status 1: " {
		t.Errorf("got %q", got)
	}
}

func TestBinaryWithoutALauncherDoesNotStartItself(t *testing.T) {
	hideShell(t)
	hasLauncher.Store(false)
	defer hasLauncher.Store(true)

	discard := func(r io.Reader) { _, _ = io.Copy(io.Discard, r) }
	p, err := Start(ShellCommand("true"), Options{ReadStdout: discard, ReadStderr: discard})
	if err == nil {
		<-p.Done
	}
	if !errors.Is(err, ErrNoShell) {
		t.Errorf("got %v, want %v", err, ErrNoShell)
	}
}

func TestShellIsFoundOutsideThePath(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if got := runWithInput(t, ShellCommand("echo a; echo b"), ""); got != "exit status 0: a\nb" {
		t.Errorf("got %q", got)
	}
}
