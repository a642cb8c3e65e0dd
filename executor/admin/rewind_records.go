package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"postrider/internal/sqlite"
	"postrider/outbox"
)

// abandonedRange is the part of one branch that a rewind abandons: steps (from, to], and the records after keep.
type abandonedRange struct {
	branch, from, to    int64
	keep, keepBytes     int64 // LSN of the last kept record, and the branch's bytes up to it
	exportable, shipped int64
	prunedLSN           int64 // LSN up to which retention removed records
	unacked             bool  // records were published and got no PUBACK
}

// abandonedRanges lists the parts of a run's live lineage that a rewind to a step abandons. It starts at the live
// branch and stops at the branch that holds the step, which is the first that forked before it.
func abandonedRanges(ctx context.Context, tx *sqlite.Tx, run, to int64) ([]abandonedRange, error) {
	return sqlite.All(ctx, tx, "read lineage", `
		WITH RECURSIVE walk (id, parent, fork_step, last) AS (
			SELECT b.id, b.parent, b.fork_step, b.head_step
			FROM run r JOIN branch b ON b.id = r.live
			WHERE r.id = ?1
			UNION ALL
			SELECT p.id, p.parent, p.fork_step, w.fork_step
			FROM walk w JOIN branch p ON p.id = w.parent
			WHERE w.fork_step >= ?2)
		SELECT w.id, max(w.fork_step, ?2), w.last, b.fork_lsn, b.exportable, b.shipped, b.gone_lsn, b.deliveries > 0
		FROM walk w CROSS JOIN branch b ON b.id = w.id`,
		[]any{run, to}, func(s *abandonedRange) []any {
			return []any{&s.branch, &s.from, &s.to, &s.keep, &s.exportable, &s.shipped, &s.prunedLSN, &s.unacked}
		})
}

// withhold stops the unshipped records of abandoned steps from being shipped, and reports those already sent in out.
func withhold(ctx context.Context, tx *sqlite.Tx, ranges []abandonedRange, relaying relayState, out *Rewound) error {
	for _, s := range ranges {
		window := int64(0)
		if relaying.uplink || s.unacked {
			window = outbox.InDoubt
		}

		sent, err := outbox.SentOf(ctx, tx, s.branch, max(s.keep, s.prunedLSN), min(s.exportable, s.shipped+window))
		if err != nil {
			return err
		}
		messages, err := withholdMessages(ctx, tx, s, s.shipped+window, relaying.device, out)
		if err != nil {
			return err
		}
		sent = append(sent, messages...)
		slices.SortFunc(sent, func(a, b outbox.Sent) int { return cmp.Compare(a.LSN, b.LSN) })
		out.Sent = append(out.Sent, sent...)

		_, _, err = tx.Exec(ctx, "UPDATE branch SET exportable = ?, export_bytes = ? WHERE id = ? AND exportable > ?",
			s.keep, s.keepBytes, s.branch, s.keep)
		if err != nil {
			return fmt.Errorf("withhold records: %w", err)
		}
		_, _, err = tx.Exec(ctx, "DELETE FROM command_order WHERE branch = ? AND lsn > ?", s.branch, s.keep)
		if err != nil {
			return fmt.Errorf("withhold commands: %w", err)
		}

		pending := max(s.shipped, s.keep)
		out.Shipped += max(0, min(s.shipped, s.exportable)-s.keep)
		out.Withheld += max(0, s.exportable-pending)
		out.Possibly += max(0, min(s.exportable, s.shipped+window)-pending)
	}

	for _, s := range ranges { // their commands that were handed over through ~node
		withheld, sent, err := outbox.WithholdCreated(ctx, tx, s.branch, s.from, s.to, relaying.uplink)
		if err != nil {
			return err
		}

		out.Withheld += withheld
		for _, c := range sent {
			if c.Possibly {
				out.Possibly++
			} else {
				out.Shipped++
			}
		}
		out.Sent = append(out.Sent, sent...)
	}
	return nil
}
