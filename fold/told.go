package fold

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// told is what a node says of its records, instead of sending them. One field is set.
type told struct {
	where    record.Topic
	birth    *record.Birth
	heads    *record.Heads
	hole     *record.Hole
	answered *record.Answered
}

// readTold reads a message that is no event; nil: it is one. What is retained of a node and cannot be read is nothing at all:
// it would come again with each connection.
func readTold(where record.Topic, payload []byte) (t *told, err error) {
	t = &told{where: where}
	switch {
	case where.Kind == record.NodeStateTopic:
		if b, err := record.ParseBirth(payload); err == nil && b.Node == where.Node {
			t.birth = &b
		}
	case where.Kind == record.HeadsTopic:
		h, err := record.ParseHeads(payload)
		for _, b := range h.Runs {
			if err == nil && record.Partition(where.Tenant, b.Run) != where.Part {
				err = fmt.Errorf("heads: run %s is not of part %d", b.Run, where.Part)
			}
		}
		t.heads = &h
		return t, err
	case where.Kind == record.ResendTopic && record.IsHole(payload):
		h, err := record.ParseHole(payload)
		t.hole = &h
		return t, err
	case where.Kind == record.ResendTopic && record.IsAnswered(payload):
		a, err := record.ParseAnswered(payload)
		t.answered = &a
		return t, err
	default:
		return nil, nil
	}
	return t, nil
}

// hear takes in what a node says.
func hear(ctx context.Context, tx *sqlite.Tx, t *told) error {
	switch {
	case t.birth != nil:
		_, err := nodeOf(ctx, tx, t.birth.Node, t.birth.Epoch)
		return err
	case t.heads != nil:
		return hearHeads(ctx, tx, t.where, t.heads)
	case t.hole != nil:
		return hearHole(ctx, tx, t.where, t.hole)
	case t.answered != nil:
		return vain(ctx, tx, t.where, t.answered)
	}
	return nil
}

// nodeOf finds or makes the row of a node, and raises its epoch.
func nodeOf(ctx context.Context, tx *sqlite.Tx, name string, epoch int64) (id int64, err error) {
	err = tx.Get(ctx, `INSERT INTO node (name, epoch) VALUES (?, ?)
		ON CONFLICT (name) DO UPDATE SET epoch = max(epoch, excluded.epoch) RETURNING id`, []any{name, epoch}, &id)
	return id, err
}

// runOf finds or makes the row of a node's run.
func runOf(ctx context.Context, tx *sqlite.Tx, tenant, name string, node int64) (id int64, err error) {
	err = tx.Get(ctx, `INSERT INTO run (tenant, name, node) VALUES (?, ?, ?)
		ON CONFLICT (tenant, name, node) DO UPDATE SET node = excluded.node RETURNING id`, []any{tenant, name, node}, &id)
	return id, err
}

// hearHeads takes in which branches a node has shipped, and how far. All folds get the answer to any one's question: this one's
// cursor moves when nothing lies between them.
func hearHeads(ctx context.Context, tx *sqlite.Tx, where record.Topic, h *record.Heads) error {
	node, err := nodeOf(ctx, tx, h.Node, h.Epoch)
	if err != nil {
		return err
	}
	for _, head := range h.Runs {
		run, err := runOf(ctx, tx, where.Tenant, head.Run, node)
		if err != nil {
			return err
		}
		id, err := know(ctx, tx, run, head)
		if err != nil {
			return err
		}
		if err := hearHead(ctx, tx, id, h, head); err != nil {
			return err
		}
		var held bool
		if err := tx.Get(ctx, "SELECT EXISTS (SELECT 1 FROM record WHERE branch = ? AND lsn = ? AND shown = 1)", []any{id, head.EventLSN}, &held); err != nil {
			return err
		}
		if !held && head.EventLSN > 0 {
			if err := doubt(ctx, tx, run); err != nil {
				return err
			}
		}
	}
	_, _, err = tx.Exec(ctx, `INSERT INTO cursor (tenant, part, node, epoch, seq) SELECT ?1, ?2, ?3, ?4, ?5 WHERE ?6 = 0
			OR EXISTS (SELECT 1 FROM cursor WHERE tenant = ?1 AND part = ?2 AND node = ?3 AND epoch = ?4 AND seq >= ?6)
		ON CONFLICT DO UPDATE SET epoch = excluded.epoch, seq = excluded.seq WHERE (excluded.epoch, excluded.seq) > (epoch, seq)`,
		where.Tenant, where.Part, node, h.Epoch, h.Seq, h.After)
	return err
}

// hearHead takes in what heads say of one branch, unless later ones have come. When it is news that an event was requeued,
// all marks of the branch are asked for.
func hearHead(ctx context.Context, tx *sqlite.Tx, branch int64, h *record.Heads, head record.Head) error {
	n, _, err := tx.Exec(ctx, `UPDATE branch SET kept_epoch = ?1, heads_seq = ?2, heads_live = ?3, heads_lsn = ?4, requeue_seq = iif(kept_epoch = ?1, requeue_seq, 0)
		WHERE id = ?5 AND (kept_epoch IS NULL OR (kept_epoch, heads_seq) < (?1, ?2))`, h.Epoch, h.Seq, bit(head.Live), head.EventLSN, branch)
	if err != nil || n == 0 || head.RequeueSeq == 0 {
		return err
	}
	n, _, err = tx.Exec(ctx, "UPDATE branch SET requeue_seq = ?1 WHERE id = ?2 AND requeue_seq < ?1", head.RequeueSeq, branch)
	if err == nil && n > 0 {
		_, _, err = tx.Exec(ctx, retryMarks+" AND branch = ? ON CONFLICT DO UPDATE SET times = 0", branch)
	}
	return err
}

// hearHole takes in which events of a branch will never come. A hole only grows.
func hearHole(ctx context.Context, tx *sqlite.Tx, where record.Topic, h *record.Hole) error {
	node, err := nodeOf(ctx, tx, where.Node, 0)
	if err != nil {
		return err
	}
	run, err := runOf(ctx, tx, where.Tenant, where.Run, node)
	if err != nil {
		return err
	}
	branch, err := know(ctx, tx, run, record.Head{Branch: h.Branch, Gen: h.Gen, Epoch: h.Epoch, Parent: h.Parent, ForkLSN: h.ForkLSN})
	if err == nil {
		_, _, err = tx.Exec(ctx, "DELETE FROM hole WHERE branch = ? AND lo >= ? AND hi <= ?", branch, h.From, h.To)
	}
	if err == nil {
		_, _, err = tx.Exec(ctx, "INSERT INTO hole (branch, lo, hi, at_us) VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING", branch, h.From, h.To, tx.NowUS)
	}
	return err
}

// know makes a branch known by what its node says of it. Its branch.opened, if it came, says the same.
func know(ctx context.Context, tx *sqlite.Tx, run int64, h record.Head) (id int64, err error) {
	var parent any
	if h.Parent != "" {
		var p int64
		if p, err = branchOf(ctx, tx, run, h.Parent, 0, 0); err != nil {
			return 0, err
		}
		parent = p
	}
	if id, err = branchOf(ctx, tx, run, h.Branch, h.Epoch, h.Gen); err == nil {
		_, _, err = tx.Exec(ctx, "UPDATE branch SET known = 1, parent = COALESCE(parent, ?), fork_lsn = ? WHERE id = ? AND opened_lsn IS NULL", parent, h.ForkLSN, id)
	}
	return id, err
}

// branchOf finds or makes the row of a branch, and raises its epoch and gen.
func branchOf(ctx context.Context, tx *sqlite.Tx, run int64, ulid string, epoch, gen int64) (id int64, err error) {
	err = tx.Get(ctx, `INSERT INTO branch (run, ulid, epoch, gen) VALUES (?, ?, ?, ?)
		ON CONFLICT (run, ulid) DO UPDATE SET epoch = max(epoch, excluded.epoch), gen = max(gen, excluded.gen) RETURNING id`,
		[]any{run, ulid, epoch, gen}, &id)
	return id, err
}

// doubt has a run looked through.
func doubt(ctx context.Context, tx *sqlite.Tx, run int64) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO doubt (run, times) VALUES (?, 1) ON CONFLICT DO UPDATE SET times = times + 1", run)
	return err
}

// vain counts an answer that had all but the event that was asked for, the last one of its range.
func vain(ctx context.Context, tx *sqlite.Tx, where record.Topic, a *record.Answered) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO vain (branch, lsn, times)
		SELECT b.id, ?1, 1 FROM branch b JOIN run r ON r.id = b.run JOIN node n ON n.id = r.node
		WHERE b.ulid = ?2 AND r.tenant = ?3 AND r.name = ?4 AND n.name = ?5
			AND NOT EXISTS (SELECT 1 FROM record e WHERE e.branch = b.id AND e.lsn = ?1 AND e.shown = 1 AND e.mark = 0)
			AND NOT EXISTS (SELECT 1 FROM hole o WHERE o.branch = b.id AND ?1 BETWEEN o.lo AND o.hi)
		ON CONFLICT DO UPDATE SET times = min(times + 1, ?6)`,
		a.To, a.Branch, where.Tenant, where.Run, where.Node, vainTimes)
	return err
}

// vainTimes is how often an event is asked for in vain before a mark will do.
const vainTimes = 5

// lateMark has the event of a mark asked for if heads have told of a requeued one before: they overtake what waits at the broker.
func lateMark(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO vain (branch, lsn, times) SELECT id, ?, 0 FROM branch WHERE id = ? AND requeue_seq > 0 ON CONFLICT DO NOTHING", lsn, branch)
	return err
}
