package storetest

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"postrider/executor/internal/inbox"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/test/testkit"
)

// Send submits an input of type t.
func (n *Node) Send(agentName, run, id, data string) inbox.Submitted {
	n.T.Helper()
	out, err := n.TrySend(agentName, run, id, data)
	if err != nil {
		n.T.Fatalf("send: %v", err)
	}
	return out
}

// SendMany stores count inputs for agent a in one transaction, spread over runs r0, r1 and so on. The IDs of each run count
// from 0.
func (n *Node) SendMany(count, runs int) {
	n.T.Helper()
	batch := make([]ingress.Inbound, count)
	for i := range batch {
		batch[i] = MQTTInput("a", fmt.Sprint("r", i%runs), fmt.Sprint(i/runs), "{}")
	}
	n.Deliver(batch...)
}

// TrySend is like Send, but returns the error.
func (n *Node) TrySend(agentName, run, id, data string) (inbox.Submitted, error) {
	return inbox.Submit(context.Background(), n.Store(), inbox.PlainWrite(n.Store()),
		inbox.Input{Tenant: "d", Agent: agentName, Run: run, ID: id, Type: "t", Data: []byte(data), Source: "cli"})
}

// Deliver stores messages from a broker, as executor.Receive does.
func (n *Node) Deliver(in ...ingress.Inbound) []record.Outcome {
	n.T.Helper()
	rules, err := inbox.ReportedSkipRules(context.Background(), n.Store(), in)
	testkit.Must(n.T, err)

	out, err := inbox.Receive(context.Background(), n.Store(), inbox.PlainWrite(n.Store()), rules, in)
	if err != nil {
		n.T.Fatalf("receive: %v", err)
	}
	return out
}

// Steps takes one step with one event for each input number in [from, to]. On a root branch, step s ends at LSN s+1.
func (n *Node) Steps(run string, from, to int) {
	n.T.Helper()
	for i := from; i <= to; i++ {
		n.Send("a", run, fmt.Sprint("in", i), `{"events": [{"type": "e`+fmt.Sprint(i)+`"}]}`)
	}
	n.Settle()
}

// Row returns the newest inbox row of an input.
func (n *Node) Row(run, id string) int64 {
	n.T.Helper()
	row, err := strconv.ParseInt(n.Value("SELECT max(id) FROM inbox WHERE run_name = ? AND input_id = ?", run, id), 10, 64)
	if err != nil {
		n.T.Fatalf("run %s has no input %s: %v", run, id, err)
	}
	return row
}

// Inputs lists the IDs and states of all inputs of a run.
func (n *Node) Inputs(run string) string {
	n.T.Helper()
	list, more, err := query.Inputs(context.Background(), n.Store(), query.InputFilter{Tenant: "d", Run: run,
		States: query.InputStates, Limit: 100})
	if err != nil || more {
		n.T.Fatalf("inputs of %s: more %t, %v", run, more, err)
	}
	var out []string
	for _, in := range list {
		out = append(out, in.ID+" "+in.State)
	}
	return strings.Join(out, ", ")
}

// Inbox lists all inputs with their ID, their state, and whether they have a run here.
func (n *Node) Inbox() []string {
	n.T.Helper()
	return n.Column(`SELECT i.input_id || ' ' || COALESCE(i.outcome, iif(i.consumed_branch IS NULL, iif(i.cancelled_branch IS NULL, 'pending', 'cancelled'), 'consumed'))
		|| iif(i.run IS NULL, ' nowhere', ' here') || COALESCE(': ' || i.reason, '') FROM inbox i ORDER BY id`)
}

// StepInputs lists the inputs that the live lineage's steps consumed, from step 1.
func (n *Node) StepInputs(run string) (list []string) {
	n.T.Helper()
	steps, err := query.Steps(context.Background(), n.Store(), "d", run, 0, 1000)
	if err != nil {
		n.T.Fatalf("steps: %v", err)
	}
	for _, s := range slices.Backward(steps) {
		if s.Step > 0 {
			list = append(list, s.Input)
		}
	}
	return list
}

// MQTTInput returns an input from an MQTT client that is not a node.
func MQTTInput(agentName, run, id, data string) ingress.Inbound {
	return ingress.Inbound{Tenant: "d", Agent: agentName, Run: run, ID: id, Type: "t", Source: "mqtt:x", Data: []byte(data)}
}

// FromNode returns a command that this node receives from another node.
func FromNode(node string, branch int, lsn int64, agentName, run, id, data string, hops int64) ingress.Inbound {
	return ingress.Inbound{Tenant: "d", Agent: agentName, Run: run, ID: id, Type: "t", Source: "/" + node + "/d/~node/x", Data: []byte(data), Hops: hops,
		FromNode: node, From: record.BranchKey{Tenant: "d", Run: record.NodeRun, Branch: fmt.Sprintf("%026d", branch)}, LSN: lsn}
}
