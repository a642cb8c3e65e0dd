package history

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"strings"

	"github.com/oklog/ulid/v2"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// ErrFenced means that a rewind, a withdrawn input or a later claim has invalidated a claim. The step's result is
// discarded.
var ErrFenced = errors.New("the step's claim is no longer valid")

// BranchStart is the point at which a new branch begins. A root branch has Parent 0.
type BranchStart struct {
	Run        int64
	Tenant     string
	Parent     int64
	Step, LSN  int64 // the fork point
	EventLSN   int64
	Checkpoint int64 // checkpoint.id of the fork step
	Reason     string
}

// LastBranchSQL is the greatest ID that a branch has had, or ”.
const LastBranchSQL = "max(COALESCE((SELECT max(ulid) FROM branch), ''), (SELECT expired_branch FROM meta WHERE id = 1))"

// OpenBranch creates a branch with the run's next generation number, appends its first records and makes it live. Only
// ~node starts without a record.
func OpenBranch(ctx context.Context, tx *sqlite.Tx, at BranchStart, first ...record.Record) (outbox.Head, error) {
	var epoch, gen int64
	var ulid string
	err := tx.Get(ctx, `UPDATE run SET gens = gens + 1
		WHERE id = ?
		RETURNING
			gens,
			(SELECT epoch FROM meta WHERE id = 1),
			`+LastBranchSQL,
		[]any{at.Run}, &gen, &epoch, &ulid)
	if err != nil {
		return outbox.Head{}, fmt.Errorf("open branch: %w", err)
	}

	if ulid, err = BranchIDAfter(ulid); err != nil {
		return outbox.Head{}, fmt.Errorf("open branch: %w", err)
	}

	var parent any
	if at.Parent != 0 {
		parent = at.Parent
	}
	_, id, err := tx.Exec(ctx, `INSERT INTO branch (
			ulid, run, tenant, gen, epoch, parent, fork_step, fork_lsn, reason, opened_us, head_step, head_lsn,
			event_lsn, head_id, tail_id, head_bytes, exportable, export_bytes, shipped, shipped_bytes,
			shipped_us, backlog_id
		)
		VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?7, ?8, ?11, ?12, 0, 0, ?8, 0, ?8, 0, ?10, 0)`,
		ulid, at.Run, at.Tenant, gen, epoch, parent, at.Step, at.LSN, sqlite.NullIfZero(at.Reason), tx.NowUS,
		at.EventLSN, at.Checkpoint)
	if err != nil {
		return outbox.Head{}, fmt.Errorf("open branch: %w", err)
	}

	head := outbox.Head{Branch: id, LSN: at.LSN, EventLSN: at.EventLSN}
	if len(first) > 0 {
		if head, err = Append(ctx, tx, head, at.Step, first); err != nil {
			return outbox.Head{}, err
		}
	}

	if _, _, err := tx.Exec(ctx, "UPDATE run SET live = ? WHERE id = ?", id, at.Run); err != nil {
		return outbox.Head{}, fmt.Errorf("open branch: %w", err)
	}
	return head, nil
}

// Append appends records to a live branch and moves its head, without adding a step. It returns ErrFenced if head is
// stale.
func Append(
	ctx context.Context, tx *sqlite.Tx, head outbox.Head, step int64, records []record.Record,
) (outbox.Head, error) {
	next, err := outbox.Append(ctx, tx, head, step, records)
	if err != nil {
		return outbox.Head{}, err
	}

	first := next.TailID - int64(len(records)) + 1
	n, _, err := tx.Exec(ctx, `UPDATE branch SET
			head_lsn = ?2,
			event_lsn = ?3,
			tail_id = ?4,
			head_bytes = ?5,
			exportable = ?2,
			export_bytes = ?5,
			backlog_id = iif(shipped < exportable, backlog_id, ?6)
		WHERE id = ?1 AND head_lsn = ?7`,
		head.Branch, next.LSN, next.EventLSN, next.TailID, next.Bytes, first, head.LSN)
	if err != nil {
		return outbox.Head{}, fmt.Errorf("move branch head: %w", err)
	}
	if n != 1 {
		return outbox.Head{}, ErrFenced
	}

	return next, nil
}

// ReasonData encodes {"reason": …}. It truncates the text and repairs its UTF-8, because the text may be an agent's
// output.
func ReasonData(reason string) []byte {
	b, err := json.Marshal(struct {
		Reason string `json:"reason"`
	}{strings.ToValidUTF8(record.Truncate(reason, 1024), "\uFFFD")})
	if err != nil {
		panic(err) // a string always marshals
	}
	return b
}

// BranchIDAfter returns a new branch ID that is greater than last, even if the clock was set back. last may be empty.
// Folds rely on this order to tell expired runs from those that a restore has discarded. TestBranchIDsAscend.
func BranchIDAfter(last string) (string, error) {
	fresh := ulid.Make()
	if id := fresh.String(); id > last {
		return id, nil
	}

	id, err := ulid.ParseStrict(last)
	if err != nil {
		return "", fmt.Errorf("branch ID %q: %w", last, err)
	}

	// The increment is random, so that two copies of a database do not choose the same ID.
	low, carry := bits.Add64(binary.BigEndian.Uint64(id[8:]), binary.BigEndian.Uint64(fresh[8:]), 1)
	binary.BigEndian.PutUint64(id[8:], low)
	binary.BigEndian.PutUint64(id[:8], binary.BigEndian.Uint64(id[:8])+carry)
	return id.String(), nil
}
