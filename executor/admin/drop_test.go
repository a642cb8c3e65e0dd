package admin_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
)

func TestDroppedInputIsNeverDelivered(t *testing.T) {
	t.Parallel()
	m := failByID{"dead": agent.Terminal, "stuck": agent.Retryable}
	n := newFailingNode(t, m, noBackoff)
	for _, id := range []string{"0", "dead", "stuck", "next"} {
		n.Send("a", "r", id, "{}")
	}
	n.Settle()
	n.MustBe("r", "paused", "1")
	if got := n.Inputs("r"); got != "0 consumed, dead dead, stuck paused, next pending" {
		t.Fatalf("inputs: %s", got)
	}
	_, err := admin.Drop(t.Context(), n.Store(), admin.Selection{Rows: []int64{n.Row("r", "next"), n.Row("r", "0")}}, "")
	if !errors.Is(err, executor.ErrConflict) {
		t.Errorf("drop of a consumed input: %v", err)
	}
	n.Drop(n.Row("r", "dead"))
	n.Must(admin.Drop(t.Context(), n.Store(), admin.Selection{Tenant: "d", Rows: []int64{n.Row("r", "stuck")}}, "broken"))
	n.Drop(n.Row("r", "stuck"))
	n.Settle()
	n.MustBe("r", "idle", "2")
	if got := n.Inputs("r"); got != "0 consumed, dead dropped, stuck dropped, next consumed" {
		t.Errorf("inputs: %s", got)
	}
	if got := strings.Join(n.Exported("r"), ", "); got != "1 postrider.run.started, 2 postrider.run.paused, 3 postrider.run.resumed" {
		t.Errorf("records: %s", got)
	}
	n.WantAudit(t, fmt.Sprintf("drop d/r input %d dead by an operator; dead: agent says terminal: no dead", n.Row("r", "dead")),
		fmt.Sprintf("drop d/r input %d stuck broken", n.Row("r", "stuck")))
	for _, id := range []string{"dead", "stuck"} {
		if out := n.Send("a", "r", id, "{}"); !out.Duplicate {
			t.Errorf("the ID of dropped input %s was not reported as a duplicate", id)
		}
		if in, err := query.FindInput(t.Context(), n.Store(), "d", "r", id); err != nil || in.State != query.InputDropped || in.Reason == "" {
			t.Errorf("%+v, %v", in, err)
		}
	}
	n.Rewind("r", 0)
	n.Settle()
	if got := n.Inputs("r"); got != "0 consumed, dead dropped, stuck dropped, next consumed" {
		t.Errorf("after a rewind: %s", got)
	}
}
