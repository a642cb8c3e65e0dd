package adminapi_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"postrider/executor"
	"postrider/internal/test/bintest"
	"postrider/internal/test/testkit"
)

// reads maps paths to the commands that print the same JSON.
func (s sample) reads() map[string]string {
	reads := map[string]string{
		runs + "long":                            "runs show long",
		runs + "pay-x":                           "runs show pay-x",
		runs + device:                            "runs show hall/sensor\u00a01",
		runs + "long/steps":                      "runs steps long",
		runs + "long/steps?before=3":             "runs steps long --before 3",
		"/v1/calls/" + s.calls["paid"]:           "calls show " + s.calls["paid"],
		"/v1/outbox/folds":                       "outbox folds",
		"/v1/status":                             "status",
		"/v1/audit":                              "audit",
		"/v1/audit?before=2":                     "audit --before 2",
		"/v1/fold/nodes":                         "fold nodes",
		"/v1/fold/nodes?search=N1&problems=true": "fold nodes --search N1 --problems",
		"/v1/fold/verify":                        "fold verify",
		"/v1/fold/runs":                          "fold ls --tenant=",
		"/v1/fold/waiting":                       "fold waiting",
		"/v1/fold/waiting?kind=paused":           "fold waiting --kind Paused",
		"/v1/fold/events":                        "fold events --tenant=",
		"/v1/fold/changes":                       "fold events --after=",
		"/v1/fold/changes?type=got":              "fold events --after= --type got",
		"/v1/fold/events?run=long":               "fold events --run long",
		"/v1/inbox?agent=b":                      "inbox ls --tenant= --agent b",
		"/v1/outbox?kind=command&state=all":      "outbox ls --tenant= --kind command --state all",

		"/v1/tenants/default/inbox?run=long&state=all&data=true": "inbox ls --run long --state all --data",
		"/v1/tenants/other/inbox?state=dead,paused":              "inbox ls --tenant other --state dead --state paused",
		"/v1/tenants/default/outbox?run=long&type=got&state=all": "outbox ls --run long --type got --state all",
		"/v1/calls?tool=pay&status=done,uncertain":               "calls ls --tool pay --status done,uncertain",
		"/v1/fold/runs?tenant=other&node=n1&prefix=paused":       "fold ls --tenant other --node n1 --prefix paused",
		"/v1/fold/tenants/default/runs/long?node=n1&history=1":   "fold show long --node n1 --history 1",
		"/v1/fold/tenants/default/runs/long/branches":            "fold show long --branches",

		"/v1/fold/events?tenant=other&since=1d&until=2999-01-01T00:00:00+01:00": "fold events --tenant other --since 1d --until 2999-01-01T00:00:00+01:00",
	}
	for path, command := range map[string]string{"/runs": "runs ls", "/inbox": "inbox ls", "/inbox/dead": "inbox dead", "/outbox": "outbox ls",
		"/outbox/dead": "outbox dead", "/outbox/causes": "outbox dead --causes", "/outbox/stats": "outbox stats", "/calls": "calls ls"} {
		reads["/v1/tenants/default"+path], reads["/v1"+path] = command, command+" --tenant="
	}
	return reads
}

type action struct{ method, path, body, command string }

// actions lists requests that succeed in this order, with the commands that do the same.
func (s sample) actions() []action {
	call := func(run, decision, body, flags string) action {
		return action{"POST", "/v1/calls/" + s.calls[run] + "/" + decision, body, "calls " + decision + " " + s.calls[run] + flags}
	}
	return []action{
		{"POST", runs + "long/rewind", `{"to":1,"dry_run":true,"expect_step":3,"inputs":["two"],"inject":{"type":"t","data":1}}`,
			"rewind long --to 1 --dry-run --expect-step 3 --inputs two --inject t=1"},
		{"DELETE", runs + "ended?reason=old", "", "runs rm ended --reason old"},
		{"POST", "/v1/tenants/other/agents/a/runs/ended/reopen", `{"reason":"back"}`, "runs reopen ended --tenant other --reason back"},
		{"POST", "/v1/tenants/default/agents/b/runs/paused-x/resume", "", "runs resume paused-x"},
		{"POST", "/v1/tenants/shop/agents/a/runs/void/skip-undo", `{"expect_step":1,"reason":"captured"}`,
			"runs resume void --tenant shop --skip-undo --expect-step 1 --reason captured"},
		{"POST", "/v1/tenants/default/agents/b/runs/stale/drop-and-resume", `{"drop_older":"0s"}`,
			"runs resume stale --drop-older 0s"},
		{"POST", "/v1/tenants/default/runs/resume", `{"agents":["a","b"],"reason":"fixed"}`, "runs resume --all --agent a --agent b --reason fixed"},
		{"POST", "/v1/tenants/other/agents/b/runs/paused-x/drop-pending", `{"reason":"stale"}`,
			"inbox drop --pending --run paused-x --tenant other --reason stale"},
		{"POST", "/v1/tenants/other/agents/b/runs/paused-x/drop-messages", `{"reason":"stale"}`,
			"outbox drop --pending --run paused-x --tenant other --reason stale"},
		{"POST", "/v1/runs/resume", `{"drop_older":"0s"}`, "runs resume --all --tenant= --drop-older 0s"},
		{"POST", "/v1/tenants/default/inbox/drop", `{"run":"dead-x","reason":"spam"}`, "inbox drop --run dead-x --reason spam"},
		{"POST", "/v1/inbox/drop", `{"run":"dead-x"}`, "inbox drop --run dead-x --tenant="},
		{"POST", "/v1/tenants/other/inbox/requeue", `{"all":true}`, "inbox requeue --all --tenant other"},
		{"POST", "/v1/inbox/requeue", `{"all":true}`, "inbox requeue --all --tenant="},
		{"POST", "/v1/tenants/default/outbox/drop", `{"run":"flaky-x"}`, "outbox drop --run flaky-x"},
		{"POST", "/v1/outbox/drop", `{"run":"flaky-y"}`, "outbox drop --run flaky-y --tenant="},
		{"POST", "/v1/tenants/other/outbox/requeue", `{"all":true}`, "outbox requeue --all --tenant other"},
		{"POST", "/v1/outbox/requeue", `{"all":true}`, "outbox requeue --all --tenant="},
		{"DELETE", "/v1/outbox/folds/east", "", "outbox forget east"},
		call("pay-x", "approve", "", ""),
		call("pay-y", "reject", `{"reason":"no"}`, " --reason no"),
		call("flaky-x", "retry", `{}`, ""),
		call("flaky-y", "resolve", `{"result":null}`, " --result null"),
		call("flaky-z", "resolve", `{"error":"lost"}`, " --error lost"),
		{"POST", runs + "long/pause", `{"reason":"wait"}`, "runs pause long --reason wait"},
		{"POST", runs + "long/cancel", `{"reason":"wrong"}`, "runs cancel long --reason wrong"},
		{"POST", "/v1/tenants/default/agents/a/runs/pay-x/pause", "", "runs pause pay-x"},
		{"POST", "/v1/tenants/default/agents/a/runs/pay-x/cancel", `{"force":true}`, "runs cancel pay-x --force"},
		{"POST", "/v1/fold/nodes/n1/accept", "", "fold accept n1"},
	}
}

// command runs postrider on the databases in dir, and returns its stdout. A no-break space stands for a space within an argument.
func command(t *testing.T, dir, line string) string {
	t.Helper()
	db := "node.db"
	if strings.HasPrefix(line, "fold ") {
		db = "node.fold.db"
	}
	args := append(strings.Split(line, " "), "--db", db)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "\u00a0", " ")
	}
	bintest.TrackSource(t)
	binary := bintest.Path(t)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, args...) // TestScript runs the commands under the race detector
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=400"} // cheaper for short commands
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("postrider %s: %v: %s", line, err, &stderr)
	}
	return string(out)
}

// asPrinted returns a response as -o json prints it. The commands print a list as an array with one item per line.
func asPrinted(t *testing.T, body []byte) string {
	if !bytes.HasPrefix(body, []byte(`{"items":`)) {
		return string(body) + "\n"
	}
	return "[" + strings.ReplaceAll(strings.TrimSuffix(lines(items(t, body)), "\n"), "\n", ",\n") + "]\n"
}

func TestReadsEqualTheCommands(t *testing.T) {
	t.Parallel()
	s := newSample(t)
	api := serveIdle(t, s.dir)
	for path, line := range s.reads() {
		if got, want := asPrinted(t, api.get(path)), command(t, s.dir, line+" -o json"); got != want || want == "[]\n" {
			t.Errorf("GET %s is empty or differs from postrider %s:\n%s\n%s", path, line, got, want)
		}
	}
	got := ""
	for _, e := range api.open(runs + "ended/activity?until_done=true&data=true").rest() {
		got += e.data + "\n"
	}
	if want := command(t, s.dir, "runs tail ended --until-done --data -o jsonl"); got != want {
		t.Errorf("the activity differs from runs tail:\n%s\n%s", got, want)
	}
}

func TestActionsEqualTheCommands(t *testing.T) {
	t.Parallel()
	s, twin := newSample(t), t.TempDir()
	must(t, os.CopyFS(twin, os.DirFS(s.dir)))
	api := serveIdle(t, s.dir)
	for _, a := range s.actions() {
		if got, want := asPrinted(t, api.do(200, a.method, a.path, a.body)), command(t, twin, a.command+" -o json"); got != want {
			t.Errorf("%s %s differs from postrider %s:\n%s\n%s", a.method, a.path, a.command, got, want)
		}
	}
	audit := func(c *client) (text string) {
		for _, e := range c.all("/v1/audit") {
			text += field[string](t, e, "action") + " " + field[string](t, e, "subject") + " " + field[string](t, e, "detail") + "\n"
		}
		return text
	}
	if got, want := audit(api.client), audit(serveIdle(t, twin).client); got != want {
		t.Errorf("the audit logs differ:\n%s\n%s", got, want)
	}
}

func TestRefusedCancellationNamesForce(t *testing.T) {
	t.Parallel()
	api := serveIdle(t, newSample(t).dir)
	contains(t, api.do(409, "POST", runs+"pay-x/cancel", ""), "has not declared", `send \"force\": true`)
	contains(t, api.post(runs+"pay-x/cancel", `{"force":true}`), `"status":"failed"`, `"cancelled_calls":1`)

	start := executor.Input{Tenant: "default", Agent: "a", Run: "new", Type: "start", Data: []byte("null")}
	_, err := executor.Submit(t.Context(), api.store, start)
	must(t, err)
	contains(t, api.do(409, "POST", runs+"new/cancel", ""), `"code":"not_started"`)
}
