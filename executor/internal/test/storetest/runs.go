package storetest

import (
	"context"
	"strings"
	"testing"

	"postrider/executor/admin"
	"postrider/executor/query"
)

// Show returns the details of a run.
func (n *Node) Show(run string) query.RunDetail {
	n.T.Helper()
	d, err := query.Show(context.Background(), n.Store(), "d", run)
	if err != nil {
		n.T.Fatalf("show %s: %v", run, err)
	}
	return d
}

// MustBe checks the status of a run, and its state unless that is "".
func (n *Node) MustBe(run, status, state string) {
	n.T.Helper()
	if d := n.Show(run); d.Status != status || state != "" && string(d.State) != state {
		n.T.Errorf("run %s is %s with state %s (last error %q), want %s with %s", run, d.Status, d.State, d.LastError, status,
			state)
	}
}

// Rewind rewinds a run to a step.
func (n *Node) Rewind(run string, to int64) admin.Rewound {
	n.T.Helper()
	out, err := admin.Rewind(context.Background(), n.Store(), "d", run, to, "")
	if err != nil {
		n.T.Fatalf("rewind %s to %d: %v", run, to, err)
	}
	return out
}

// RewindWith is like Rewind, but accepts all options.
func (n *Node) RewindWith(r admin.Rewinding) admin.Rewound {
	n.T.Helper()
	r.Tenant = "d"
	out, err := r.Do(context.Background(), n.Store())
	if err != nil {
		n.T.Fatalf("rewind %+v: %v", r, err)
	}
	return out
}

// Requeue requeues dead letters by their inbox rows.
func (n *Node) Requeue(rows ...int64) []admin.Handled {
	n.T.Helper()
	list, err := admin.Requeue(context.Background(), n.Store(), admin.Selection{Tenant: "d", Rows: rows}, "")
	if err != nil {
		n.T.Fatalf("requeue %v: %v", rows, err)
	}
	return list
}

// Drop drops inputs by their inbox rows.
func (n *Node) Drop(rows ...int64) {
	n.T.Helper()
	if _, err := admin.Drop(context.Background(), n.Store(), admin.Selection{Tenant: "d", Rows: rows}, ""); err != nil {
		n.T.Fatalf("drop %v: %v", rows, err)
	}
}

// WantAudit checks the whole audit log.
func (n *Node) WantAudit(t *testing.T, want ...string) {
	t.Helper()
	if got := n.Value("SELECT group_concat(action || ' ' || subject || ' ' || COALESCE(detail, ''), ', ') FROM (SELECT * FROM audit ORDER BY id)"); got != strings.Join(want, ", ") {
		t.Errorf("audit: %s, want %s", got, strings.Join(want, ", "))
	}
}

// FinishAndShipRun ends run r and ships its records, so that the run can be removed.
func (n *Node) FinishAndShipRun() {
	n.T.Helper()
	n.Send("a", "r", "in1", `{"events": [{"type": "e"}], "commands": [{"type": "t", "id": "c1", "in": "1h", "data": {}}]}`)
	n.Send("a", "r", "in2", `{"commands": [{"run": "other", "type": "t", "id": "c1", "data": {}}]}`)
	n.Send("a", "r", "end", `{"next": "done"}`)
	n.Settle()
	n.AckPending(1000, nil)
}

// PrepareRewind creates every kind of input that a rewind of run r to step 1 must handle. The node must host Scripted as
// the agents a and b.
func (n *Node) PrepareRewind() {
	n.T.Helper()
	n.Send("a", "r", "first", `{"commands": [{"type": "t", "id": "untouched", "in": "1h"}, {"type": "t", "id": "cancelled", "in": "1h"}, {"type": "t", "id": "done", "data": {}}]}`)
	n.Settle() // step 2 consumes the command "done"
	n.Send("b", "sender", "1", `{"commands": [{"agent": "a", "run": "r", "type": "t", "id": "from-peer", "data": {}}]}`)
	n.Send("b", "fickle", "1", `{"commands": [{"agent": "a", "run": "r", "type": "t", "id": "from-nobody", "data": {}}]}`)
	n.Settle()
	n.Rewind("fickle", 0)
	n.Send("a", "r", "late", `{"cancel": ["cancelled"], "commands": [{"type": "t", "id": "waits", "in": "1h"}, {"type": "t", "id": "chain", "data": {}},
		{"agent": "b", "run": "peer", "type": "t", "id": "taken", "data": {}}, {"agent": "b", "run": "peer", "type": "t", "id": "not-yet", "in": "1h"},
		{"agent": "x@far", "run": "z", "type": "t", "id": "afar", "in": "1h"}]}`)
	n.Settle()
	n.Exec("UPDATE inbox SET due_us = 1 WHERE run IS NULL")
	n.Settle() // the command "afar" is handed over
	n.MustBe("r", "waiting", "6")
}
