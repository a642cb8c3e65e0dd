package executor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/retention"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

// scriptedWorkflow is scripted, and declares that it is a workflow.
type scriptedWorkflow struct{ agent.Func }

func (scriptedWorkflow) Traits() trait.Set { return trait.Set{Workflow: true} }

// workflowAndPeer has the workflow a, and the ordinary agent b.
func workflowAndPeer() map[string]agent.Agent {
	return map[string]agent.Agent{"a": scriptedWorkflow{scripted}, "b": agent.Func(scripted)}
}

const (
	awaitsAddress = `"waiting":["receive address"]`
	declined      = `"pending_failure":"call charge: declined",` + awaitsAddress + `,"pending_summary":"call charge: Failure"`
	asks          = `"waiting":["ask b quote","ask b tax"],` +
		`"open":[{"id":"1","kind":"ask","name":"b quote"},{"id":"2","kind":"ask","name":"b tax"}]`
	asksForQuote = `"waiting":["ask b quote"],"open":[{"id":"1","kind":"ask","name":"b quote"}]`
)

// workflowSteps lets run r take a step to a state with these members.
func (n *node) workflowSteps(members string) {
	n.T.Helper()
	n.Send("a", "r", "", `{"state":{"postrider_journal":4,`+members+`,"journal":[]}}`)
	n.settle()
}

// answerBadly sends run r an answer that it refuses.
func (n *node) answerBadly(ask string) {
	n.T.Helper()
	n.Send("b", "peer", "", `{"commands":[{"agent":"a","run":"r","type":"reply","reply_to":"ask:`+ask+`","data":7}]}`)
	n.settle()
}

// wantPending checks the start of run r's pending failure wherever the node shows it, and that the events agree.
func (n *node) wantPending(want string) {
	n.T.Helper()
	page, err := query.FindRuns(context.Background(), n.store, query.RunFilter{PendingFailure: true, Limit: 10})
	testkit.Must(n.T, err)
	stuck, err := query.CountStuck(context.Background(), n.store)
	testkit.Must(n.T, err)

	reported := false
	for _, event := range n.Exported("r") {
		if strings.Contains(event, "postrider.run.fail") || strings.HasSuffix(event, "postrider.run.done") {
			reported = strings.HasSuffix(event, "failure_pending")
		}
	}

	got, count := n.Show("r").PendingFailure, min(len(want), 1)
	if !strings.HasPrefix(got, want) || (got == "") != (want == "") || len(page.Runs) != count ||
		stuck.PendingFailures != int64(count) || reported != (want != "") {
		n.T.Fatalf("want %q; shown %q, listed %d, counted %d, events %q",
			want, got, len(page.Runs), stuck.PendingFailures, n.Exported("r"))
	}
}

func TestTextOfAPendingFailureIsNotPublished(t *testing.T) {
	t.Parallel()
	for members, want := range map[string]string{
		declined: "call charge: Failure",
		`"pending_failure":"call charge: declined",` + awaitsAddress: "a part of the workflow has failed", // the SDK of 0.6.0
		asks: "ask b quote: the answer was refused",
	} {
		n := newNode(t, workflowAndPeer(), noBackoff)
		n.workflowSteps(members)
		if members == asks {
			n.answerBadly("1")
		}
		n.WantValue("SELECT CAST(data AS TEXT) FROM outbox WHERE type = 'postrider.run.failure_pending'", `{"reason":"`+want+`"}`)
	}
}

func TestPendingFailureIsReportedOnceAndEndsWithItsWait(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	n := newLoggingNode(t, &log, workflowAndPeer(), noBackoff)
	n.workflowSteps(declined)
	n.workflowSteps(declined + `,"unread":{"note":1}`)
	n.wantPending("call charge: declined")
	if got := strings.Count(log.String(), "call charge: Failure"); got != 1 || log.Count("declined") > 0 {
		t.Errorf("the log names the failure %d times:\n%s", got, log.String())
	}

	n.restart(t, workflowAndPeer(), noBackoff)
	n.workflowSteps(declined)
	n.wantPending("call charge: declined")

	n.workflowSteps(awaitsAddress)
	n.wantPending("")
	want := []string{"1 postrider.run.started", "2 postrider.run.failure_pending", "3 postrider.run.failure_cleared"}
	if got := n.Exported("r"); !slices.Equal(got, want) {
		t.Errorf("events %q, want %q", got, want)
	}
}

func TestPendingFailureFollowsOperators(t *testing.T) {
	t.Parallel()
	n, ctx := newNode(t, workflowAndPeer(), noBackoff), t.Context()
	n.workflowSteps(awaitsAddress)
	n.workflowSteps(declined)
	n.Send("a", "r", "", `{"next":"fail"}`)
	n.settle()
	n.wantPending("")

	n.Rewind("r", 2)
	n.wantPending("call charge")
	n.Must(admin.ForceCancel(ctx, n.store, "d", "r", ""))
	n.wantPending("")
	n.Must(admin.Reopen(ctx, n.store, "d", "r", ""))
	n.wantPending("call charge")

	// A fold of 0.5.0 takes a run's status from its last event.
	n.Must(admin.Pause(ctx, n.store, "d", "r", ""))
	n.Rewind("r", 2)
	if events := n.Exported("r"); !strings.HasSuffix(events[len(events)-1], "postrider.run.paused") {
		t.Errorf("the pause is not last: %q", events)
	}

	n.Rewind("r", 1)
	n.wantPending("")
}

func TestRemovedRunLeavesNoWaits(t *testing.T) {
	t.Parallel()
	n := newNode(t, workflowAndPeer(), noBackoff)
	n.workflowSteps(declined + `,"undo":["` + strings.Repeat("x", 20_000) + `"]`)
	n.wantCount(1, "postrider_wait WHERE failure IS NOT NULL AND waits IS NOT NULL")

	run, live := n.RunID("r"), n.Number("SELECT live FROM run WHERE name = 'r'")

	n.Write(func(ctx context.Context, tx *sqlite.Tx) error { return retention.DeleteRun(ctx, tx, run, live, 0) })
	n.wantCount(0, "postrider_wait")
}

func TestRefusedAnswerIsPendingWhileItsAskIsOpen(t *testing.T) {
	t.Parallel()
	n := newNode(t, workflowAndPeer(), noBackoff)
	n.workflowSteps(asks)
	n.answerBadly("9")
	n.wantPending("")

	n.answerBadly("1")
	n.answerBadly("2")
	n.workflowSteps(asks)
	n.wantPending("ask b tax: the answer was refused: effects: ")
	n.workflowSteps(asksForQuote)
	n.wantPending("ask b quote: the answer was refused")
	n.workflowSteps(awaitsAddress)
	n.wantPending("")

	n.Rewind("r", 3)
	n.wantPending("ask b quote: the answer was refused")

	n.Exec("DELETE FROM inbox WHERE outcome = 'dead'") // as retention does
	n.workflowSteps(asksForQuote)
	n.wantPending("ask b quote: the answer was refused")
	n.workflowSteps(awaitsAddress)
	n.Rewind("r", 3)
	n.wantPending("")
}

func TestListSaysWhatARunWaitsFor(t *testing.T) {
	t.Parallel()
	busy := agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{}, &agent.Error{Code: agent.Busy, RetryAfter: 1 << 42}
	})
	agents := workflowAndPeer()
	agents["c"] = busy
	n := newNode(t, agents, noBackoff)
	waiting := func(list string, size int) string {
		return fmt.Sprintf(`{"state":{"postrider_journal":4,"waiting":[%s],"journal":[%q]}}`, list, strings.Repeat("x", size))
	}

	cases := []struct{ agent, effects, want string }{
		{"a", waiting(`"start"`, 0), "input start"},
		{"a", waiting(`"select [\"paid\",\"lost\"]","sleep","sleep timeout"`, 0), "input paid or lost, timer"},
		{"a", waiting(`"ask b quote","message a/#"`, 8_000), "answer of b, message on a/#"},
		{"a", waiting(`"run f","receive a","receive b","receive c"`, 200_000), "function f, input a, input b and more"},
		{"b", `{"state":{"waiting":["sleep"]}}`, ""},
		{"b", `{"commands":[{"type":"tick","in":"1h"}]}`, "timer"},
		{"b", `{"pause":"why"}`, "resume"},
		{"b", `{"next":"done"}`, ""},
		{"c", `{}`, "retry"},
	}
	for i, c := range cases {
		n.Send(c.agent, fmt.Sprint("r", i), "", c.effects)
	}
	n.settle()

	page, err := query.FindRuns(t.Context(), n.store, query.RunFilter{Limit: 100})
	testkit.Must(t, err)
	for i, c := range cases {
		if got := page.Runs[i].WaitsFor; got != c.want {
			t.Errorf("case %d: waits for %q, want %q", i, got, c.want)
		}
	}

	// Without its row, as after an upgrade, a large state is not read even if it is stored in a few bytes.
	row := n.Value("SELECT CAST(waits AS TEXT) FROM postrider_wait WHERE run = ?", n.RunID("r3"))
	n.Exec("DELETE FROM postrider_wait")
	if got := n.Show("r3").WaitsFor; got != "" {
		t.Errorf("a large state was decoded for %q", got)
	}

	n.Exec("INSERT INTO postrider_wait (run, waits) VALUES (?, CAST(? AS BLOB))", n.RunID("r3"), row)
	n.Exec("DELETE FROM checkpoint WHERE branch = (SELECT live FROM run WHERE name = 'r3')")
	page, err = query.FindRuns(t.Context(), n.store, query.RunFilter{Search: "r3", Limit: 1})
	if err != nil || page.Runs[0].WaitsFor != cases[3].want {
		t.Errorf("the list has read a large state: %+v, %v", page.Runs, err)
	}
}
