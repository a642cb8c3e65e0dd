package app_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/executor/query"
	"postrider/internal/host/app"
	"postrider/internal/host/tool"
	"postrider/internal/ops"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

func TestAgentsShareTheirProcesses(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1"), settings{})
	for _, name := range []string{"clerk", "guard"} {
		h.wait(h.send(name, name, "null"))
		if got := h.state(name).Agent; got != name {
			t.Errorf("the step of %s went to %s", name, got)
		}
	}

	h.awaitExit(h.toolPID()) // it has no tools
	if n := h.log.Count("agent process started"); n != 1 {
		t.Errorf("%d agent processes have started, want 1", n)
	}
}

func TestPureFollowsEdits(t *testing.T) {
	t.Parallel()
	for _, dev := range []bool{false, true} {
		h := start(t, source("v0"), settings{dev: dev})
		agents := h.set.Plan().Agents
		isPure := func(name string) bool { return trait.Of(agents[name]).Pure }

		for _, want := range []bool{true, false} {
			h.write("app.json", fmt.Sprintf(`{"agents":[{"name":"clerk","pure":%t},{"name":"guard"}]}`, want))
			if !dev {
				h.mustReload()
			}
			testkit.Eventually(t, "the declaration applies", func() bool {
				return h.set.Apps[0].Declaration().Agents[0].Pure == want && isPure("clerk") == want
			})
			if changes := h.set.Changes(); isPure("guard") || changes != "" {
				t.Errorf("the edit has made another agent pure, or needs a restart for %q", changes)
			}
		}
	}
}

func TestReloadLetsFunctionsFinish(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{calls: shortTimeout})
	old := h.toolPID()
	h.call("r1", "pay", `{"wait":"gate"}`)
	h.await("r1", query.CallUncertain, "timeout")
	h.awaitPerformed("start pay v1")

	// Three reloads outlast the grace period of a process whose stdin is closed.
	h.write("app.json", source("v2", pay, refund))
	for range 3 {
		h.mustReload()
	}
	h.call("r2", "refund", "{}")
	h.awaitPerformed("start pay v1, start refund v2, end refund v2")
	if version := h.state("r2").Version; version != "v2" {
		t.Errorf("the agent has version %s", version)
	}
	h.must(syscall.Kill(old, 0))

	h.write("gate", "")
	h.awaitExit(old)
	h.wantPerformed("start pay v1, start refund v2, end refund v2, end pay v1")
	testkit.Eventually(t, "the late result is logged", func() bool { return h.log.Count("returned after its timeout") > 0 })
}

func TestFailedReloadKeepsAgentsAndTools(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{})
	h.wait(h.send("clerk", "warm", "null"))

	for text, want := range map[string]string{
		syntaxError:            "SyntaxError",
		source("v2", pay, pay): "tool pay is declared twice",
	} {
		h.write("app.json", text)
		_, err := h.reload()
		if !errors.Is(err, ops.ErrReloadFailed) || !strings.Contains(err.Error(), "keeps its old version") ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("the reload returned %v, want %s", err, want)
		}
	}

	h.call("r", "pay", "{}")
	h.awaitResult("r", `"v1"`)
	if ready := h.readiness(); !strings.Contains(ready, "a restart would load") || strings.Contains(ready, `"calls"`) {
		t.Errorf("/readyz is %s", ready)
	}

	// A fix ends the report, but only a reload applies it.
	h.write("app.json", source("v3", pay))
	testkit.Eventually(t, "the node is healthy", func() bool { return !strings.Contains(h.readiness(), "degraded") })
	h.awaitExit(h.toolPID()) // that of the check
	h.call("r2", "pay", "{}")
	h.awaitResult("r2", `"v1"`)
}

func TestReloadNamesChangesThatNeedARestart(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1"), settings{})
	h.write("app.json", `{"agents":[{"name":"clerk"},{"name":"porter"}],
		"schedules":[{"spec":"@every 1m","agent":"clerk","run":"r"}]}`)

	outcome, err := h.reload()
	h.must(err)
	const want = "added agent porter, added schedule @every 1m=clerk/r, removed agent guard"
	if got := outcome.Apps[0].NeedsRestart; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	h.send("guard", "g", "null")
	testkit.Eventually(t, "the step waits", func() bool { return strings.Contains(h.readiness(), "no longer declares") })
}

func TestToolsFollowANewerAgentProcess(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{})

	// The first agent process starts after the edit.
	h.write("app.json", source("v2", payApproved, refund))
	h.call("r1", "pay", "{}")
	h.await("r1", query.CallAwaitingApproval, "")
	h.call("r2", "refund", "{}")
	h.awaitResult("r2", `"v2"`)
}

func TestDevReloadsImportsAndSurvivesABrokenEdit(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{dev: true})
	h.write("lib/a.json", `{"import":"lib/deep/b.json"}`)
	h.write("lib/deep/b.json", `{"version":"v2"}`)
	h.write("app.json", `{"import":"lib/a.json",`+source("v1", pay)[1:])
	h.call("r1", "pay", "{}")
	h.awaitResult("r1", `"v2"`)

	h.write("lib/deep/b.json", `{"version":"v3"}`)
	h.call("r2", "pay", "{}")
	h.awaitResult("r2", `"v3"`)
	if version := h.state("r2").Version; version != "v3" {
		t.Errorf("the agent has version %s", version)
	}

	// A step in flight could start a process from the broken edit, and would then use an attempt.
	testkit.Eventually(t, "both runs have consumed their results", func() bool {
		return len(h.state("r1").Results) == 1 && len(h.state("r2").Results) == 1
	})

	// The error is in a file that no process has reported, so only a retry finds the fix.
	h.write("lib/new.json", syntaxError)
	h.write("lib/deep/b.json", `{"import":"lib/new.json"}`)
	sent := h.send("clerk", "r3", `{"calls":[{"tool":"pay"}]}`)
	testkit.Eventually(t, "the step waits", func() bool { return strings.Count(h.readiness(), "SyntaxError") >= 2 })

	h.write("lib/new.json", `{"version":"v4"}`)
	h.wait(sent)
	h.awaitResult("r3", `"v4"`)
	if h.log.Count("step failed") > 0 || h.log.Count("app cannot be loaded") != 1 {
		t.Error("a step has failed, or the error was not logged exactly once")
	}
}

func TestStartErrors(t *testing.T) {
	t.Parallel()
	const clerk = `"agents":[{"name":"clerk"}]`
	for text, want := range map[string]string{
		syntaxError:       "failed before it declared anything (exit status 1): SyntaxError: invalid syntax",
		`{"mode":"exit"}`: "not an app: it exited without an answer",
		`{"mode":"raw"}`:  "not an app: it answers like a raw agent",
		`{"mode":"mcp"}`:  "not an app: it is a plain MCP server",

		`{"agents":[{"name":"a b"}]}`:                "agent name",
		`{"agents":[{"name":"a"},{"name":"a"}]}`:     "agent a is declared twice",
		`{"agents":{}}`:                              "agents must not be a JSON object",
		`{"agents":[{"name":"taken"}]}`:              "its agent taken is also given with --agent",
		`{"tools":[{"name":"taken"}]}`:               "its tool taken is also given with --tool",
		`{"tools":[{"name":"a.b"}]}`:                 "tool name",
		`{"tools":[{"name":"pay","approve":"yes"}]}`: "approve must not be a JSON string",

		`{"subscriptions":[{"filter":"a/b","agent":"x"}]}`:                               "the app has no agent x",
		`{` + clerk + `,"subscriptions":[{"filter":"a/#/b","agent":"clerk"}]}`:           `subscription to "a/#/b": filter`,
		`{` + clerk + `,"subscriptions":[{"filter":"a","agent":"clerk","run":"{3}"}]}`:   "only levels 0 to 0",
		`{` + clerk + `,"schedules":[{"spec":"often","agent":"clerk","run":"r"}]}`:       `schedule "often"`,
		`{` + clerk + `,"schedules":[{"spec":"@every 1m","agent":"clerk","run":"{1}"}]}`: "one fixed run",
	} {
		_, err := app.Open(t.Context(), []string{newProject(t, text).command()},
			app.Options{OtherAgents: []string{"taken"}, OtherTools: []string{"taken"}, IdleTimeout: testkit.Timeout})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestAppDeclaresTheToolsOfAServer(t *testing.T) {
	t.Parallel()
	commands := []string{newProject(t, `{"tools":[{"name":"bank.*"},{"name":"bank.v2.pay","approve":true}]}`).command()}
	set, err := app.Open(t.Context(), commands, app.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close(t.Context())

	for name, want := range map[string][2]bool{
		"bank.look": {true, false}, "bank.v2.pay": {true, true}, "bank": {}, "bank.": {}, "shop.look": {},
	} {
		if declared, needsApproval := set.Lookup(name); [2]bool{declared, needsApproval} != want {
			t.Errorf("%s: declared %v, needs approval %v; want %v", name, declared, needsApproval, want)
		}
	}
	if tools, err := set.ListTools(t.Context()); len(tools) > 0 || err != nil {
		t.Errorf("a model is offered %v, %v", tools, err)
	}

	config := filepath.Join(t.TempDir(), "mcp.json")
	if err := os.WriteFile(config, []byte(`{"mcpServers":{"bank":{"command":"true"}}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = app.Open(t.Context(), commands, app.Options{Tools: tool.Options{MCPConfigs: []string{config}}})
	if err == nil || !strings.Contains(err.Error(), "its MCP server bank is also given with --mcp-config") {
		t.Errorf("got %v", err)
	}
}

func TestProgramThatOnlyWaitsIsNoApp(t *testing.T) {
	t.Parallel()
	_, err := app.Open(t.Context(), []string{newProject(t, `{"mode":"hang"}`).command()},
		app.Options{IdleTimeout: 100 * time.Millisecond})
	if !errors.Is(err, tool.ErrNoApp) || !strings.Contains(err.Error(), "idle for 100ms") {
		t.Errorf("got %v", err)
	}
}

func TestAppsMustNotShareNames(t *testing.T) {
	t.Parallel()
	first := newProject(t, source("v1", pay)).command()
	for text, want := range map[string]string{
		source("v1"):              "its agent clerk is also declared by app",
		`{"tools":[` + pay + `]}`: "its tool pay is also declared by app",
	} {
		_, err := app.Open(t.Context(), []string{first, newProject(t, text).command()}, app.Options{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestVersionChangesOnlyWithASuccessfulReload(t *testing.T) {
	t.Parallel()
	declaring := func(version string) string { return `{"agents":[{"name":"clerk"}],"app_version":` + version + `}` }
	h := start(t, declaring(`"1.0"`), settings{})

	for _, c := range []struct{ declared, problem, want string }{
		{`2`, "app_version must not be a JSON number", "1.0"},
		{`"2\u001b"`, "at most 32 printable characters", "1.0"},
		{`" 2.0\n"`, "", "2.0"},
	} {
		h.write("app.json", declaring(c.declared))
		if _, err := h.reload(); (err == nil) != (c.problem == "") || !strings.Contains(fmt.Sprint(err), c.problem) {
			t.Errorf("reload with %s: %v, want %q", c.declared, err, c.problem)
		}
		if got := h.set.Apps[0].Version(); got != c.want {
			t.Errorf("after a reload with %s, the version is %q, want %q", c.declared, got, c.want)
		}
	}
}
