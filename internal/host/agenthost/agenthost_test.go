package agenthost

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/host/subprocess"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

func TestParseSpec(t *testing.T) {
	for in, want := range map[string][3]string{
		"counter=go:counter":                {"counter", "go", "counter"},
		"a_B-9=exec:./x.py --k=v a:b":       {"a_B-9", "exec", "./x.py --k=v a:b"},
		"a=later:x":                         {"a", "later", "x"}, // New validates the kind
		strings.Repeat("n", 64) + "=exec:x": {strings.Repeat("n", 64), "exec", "x"},
	} {
		name, kind, spec, err := ParseSpec(in)
		if got := [3]string{name, kind, spec}; err != nil || got != want {
			t.Errorf("%s: %q, %v", in, got, err)
		}
	}
	for in, want := range map[string]string{
		"":                                  `want NAME=KIND:SPEC`,
		"counter":                           `want NAME=KIND:SPEC`,
		"counter=exec":                      `want NAME=KIND:SPEC`,
		"counter=exec: ":                    `want NAME=KIND:SPEC`,
		"counter=:x":                        `want NAME=KIND:SPEC`,
		"=exec:x":                           `name "" must be`,
		"a b=exec:x":                        `name "a b" must be`,
		"a\n=exec:x":                        `name "a\n" must be`,
		strings.Repeat("n", 65) + "=exec:x": `must be 1 to 64 characters`,
	} {
		_, _, _, err := ParseSpec(in)
		checkError(t, err, want)
	}
}

func TestNewKnowsItsKinds(t *testing.T) {
	a, err := New("exec", "a", odd("ok"), ExecOptions{})
	testkit.Must(t, err)
	if _, err := a.Step(t.Context(), step("x")); err != nil {
		t.Error(err)
	}
	if err := a.Close(t.Context()); err != nil {
		t.Error(err)
	}
	_, err = New("go", "a", "nope", ExecOptions{})
	checkError(t, err, `agent a: unknown Go agent "nope"; available: counter`)
	_, err = New("wasm", "a", "x", ExecOptions{})
	checkError(t, err, `agent a: unknown kind "wasm"`)
}

// New rejects only commands that certainly cannot run. The shell resolves the rest, and the first step reports any problem.
func TestMissingProgramIsRefused(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for name, mode := range map[string]os.FileMode{"tool": 0o755, "text": 0o644} {
		testkit.Must(t, os.WriteFile(name, []byte("#!/bin/sh\n"), mode))
	}
	path := os.Getenv("PATH")
	for command, want := range map[string]string{
		"nosuch": "agent a: command nosuch not found", "nosuch arg": "command nosuch not found", "./nosuch": "command ./nosuch not found",
		"./text": "command ./text is not executable", dir: "is a directory", "tool": "command tool not found",
		"sh -c x": "", "./tool": "", dir + "/tool x": "", "exec nosuch": "", "nosuch | cat": "", "X=1 nosuch": "", "$TOOL": "", "if": "",
	} {
		_, err := New("exec", "a", command, ExecOptions{})
		if want == "" && err != nil || want != "" && (!errors.Is(err, subprocess.ErrNoProgram) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", command, err, want)
		}
	}
	// An empty PATH leaves the search to the shell. The other two contain the tool, by an absolute and a relative path.
	for _, path := range []string{"", dir, ".:" + path} {
		t.Setenv("PATH", path)
		if _, err := New("exec", "a", "tool", ExecOptions{}); err != nil {
			t.Errorf("PATH=%s: %v", path, err)
		}
	}
}

func TestGoCounterCounts(t *testing.T) {
	a, err := New("go", "counter", "counter", ExecOptions{})
	testkit.Must(t, err)
	testCounter(t, a)
	s := step("x")
	s.State = []byte(`{"n":"three"}`)
	_, err = a.Step(t.Context(), s)
	checkError(t, err, "decode state")
	if err := a.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func panickingAgent(context.Context, agent.Step) (agent.Effects, error) { panic("oh") }

func TestGoAgentPanicFailsItsStepAndKeepsItsStack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		a := goHost{agent.Func(panickingAgent)}
		store := testkit.NewStore(t, sqlite.Options{})
		e := executor.New(store, "n1", map[string]agent.Agent{"a": a}, executor.Options{MaxAttempts: 1, Logger: log.Logger()})
		done := make(chan error)
		go func() { done <- e.Run(t.Context()) }()
		t.Cleanup(func() { <-done })
		synctest.Wait()
		if _, err := executor.Submit(t.Context(), store, executor.Input{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("1")}); err != nil {
			t.Fatal(err)
		}
		e.Wake()
		synctest.Wait()
		run, err := query.Show(t.Context(), store, "d", "r")
		if err != nil || run.Status != "paused" || !strings.HasSuffix(run.LastError, "panic: oh") {
			t.Errorf("run is %s with error %q: %v", run.Status, run.LastError, err)
		}
		if log.Count("agenthost.panickingAgent") != 1 {
			t.Errorf("no stack trace in the log:\n%s", &log)
		}

		_, err = executor.DryStep(t.Context(), a, "a", record.Topics{}, time.Minute)
		if err == nil || !strings.Contains(err.Error(), "agenthost.panickingAgent") {
			t.Errorf("no stack trace in the error of a dry run: %v", err)
		}
	})
}

// closingAgent is a compiled-in agent with optional methods.
type closingAgent struct{ agent.Func }

var errOwnClose = errors.New("closed")

func (closingAgent) Pure() bool                  { return true }
func (closingAgent) Close(context.Context) error { return errOwnClose }

func TestGoHostKeepsTheTraitsOfItsAgent(t *testing.T) {
	t.Parallel()
	s := trait.Of(goHost{closingAgent{}})
	if !s.Pure {
		t.Error("the agent is not pure")
	}
	if err := s.Closer.Close(t.Context()); !errors.Is(err, errOwnClose) {
		t.Errorf("got %v, want the error of the agent's Close", err)
	}
}
