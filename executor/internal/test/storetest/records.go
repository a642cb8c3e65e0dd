package storetest

import (
	"context"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// Exported lists the records of a run's live lineage: LSN and type or topic.
func (n *Node) Exported(run string) (list []string) {
	n.T.Helper()
	branch, upTo := n.Value("SELECT live FROM run WHERE name = ?", run), "9000000000000000000"
	for branch != "" {
		records := n.Column(`SELECT o.lsn || ' ' || CASE o.kind WHEN 3 THEN o.topic WHEN 2 THEN o.to_agent || '@' || o.to_node ELSE o.type END
			FROM outbox o JOIN branch b ON b.id = o.branch WHERE o.branch = ? AND o.lsn <= CAST(? AS INTEGER) ORDER BY o.lsn DESC`, branch, upTo)
		list = append(list, records...)
		upTo, branch = n.Value("SELECT fork_lsn FROM branch WHERE id = ?", branch),
			n.Value("SELECT parent FROM branch WHERE id = ?", branch)
	}
	slices.Reverse(list)
	return list
}

// Pending returns the records that a relay would publish next.
func (n *Node) Pending() []outbox.Item {
	n.T.Helper()
	items, err := outbox.New(n.Store(), n.Name).Drain(context.Background(), "", new(outbox.Cursor), 1000)
	testkit.Must(n.T, err)
	return items
}

// Commands lists the pending commands as they would be published.
func (n *Node) Commands() (list []string) {
	n.T.Helper()
	for _, it := range n.Pending() {
		if it.Kind == record.Command {
			list = append(list, fmt.Sprintf("%s %d: %s@%s %s %s %s hops %d", it.Key.Run, it.LSN, it.ToAgent, it.ToNode, it.ToRun,
				it.InputID, it.Data, it.Hops))
		}
	}
	return list
}

// Ship acknowledges everything pending up to an LSN of one branch.
func (n *Node) Ship(branch string, lsn int64) {
	n.T.Helper()
	box := outbox.New(n.Store(), n.Name)
	fence, err := box.Lease(context.Background(), "test")
	testkit.Must(n.T, err)
	items, err := box.Drain(context.Background(), "", new(outbox.Cursor), 1000)
	testkit.Must(n.T, err)
	for _, it := range items {
		if it.Key.Branch == branch && it.LSN == lsn {
			testkit.Must(n.T, box.Ack(context.Background(), fence, []outbox.Shipped{{Branch: it.Branch, LSN: it.LSN,
				Bytes: it.Bytes, Recorded: it.Recorded}}))
			return
		}
	}
	n.T.Fatalf("record %d of branch %s is not pending", lsn, branch)
}

// AckPending acknowledges at most count pending records. Record i becomes a dead letter if dies(i) is true.
func (n *Node) AckPending(count int, dies func(i int) bool) []outbox.Item {
	n.T.Helper()
	box := outbox.New(n.Store(), "n1")
	fence, err := box.Lease(context.Background(), "test")
	if err != nil {
		n.T.Fatalf("lease: %v", err)
	}
	items := n.Pending()
	items = items[:min(count, len(items))]
	marks := make([]outbox.Shipped, len(items))
	for i, it := range items {
		if dies != nil && dies(i) {
			n.Exec("INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us) VALUES (?, ?, 'poison', 3, 1, 1)",
				it.Branch, it.LSN)
		}
		marks[i] = outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}
	}
	if err := box.Ack(context.Background(), fence, marks); err != nil {
		n.T.Fatalf("acknowledge: %v", err)
	}
	return items
}
