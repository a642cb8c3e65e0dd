package query

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"

	"postrider/executor/internal/history"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Event is an entry in a run's history. Some fields are set only for the kinds that their comments name.
type Event struct {
	Kind      string // "step", "rewind" (a branch was opened) or "dead" (an input became a dead letter)
	Branch    string
	Gen       int64
	Step      int64  // for a rewind, the fork step
	LSN       int64  // head after the step; for a rewind, the fork LSN
	Next      string // only for a step
	Input     string // input ID, for a step or a dead letter; "": none
	InputType string
	Parent    string // only for a rewind
	Reason    string // only for a rewind or a dead letter
	StartedUS int64  // only for a step
	AtUS      int64
	Data      []byte // the input's data, if requested; nil: no input
	State     []byte // the state after the step, if requested

	Cursor TailCursor // continues after this event
}

// Tailed is the result of Tail: the new events in order, and the run's current status.
type Tailed struct {
	Events []Event
	More   bool // more events are ready; call Tail again at once
	RunInfo
	// Claim grows with each step and attempt. If two results have the same value, the run did not step in between.
	Claim int64
	// Replaced reports that the cursor came from another history: the run was removed and created again, or a restore
	// has discarded the cursor's branch. Events may then have been skipped.
	Replaced bool

	oldest int64 // the oldest step kept
}

// Tail reads a run's events after the cursor from one short snapshot, and advances the cursor. It returns at most limit
// steps and rewinds, and at most limit dead letters. Repeated calls return each event exactly once, however many
// commits and rewinds happen in between. withData adds input data and states. The RunInfo has no input counts and no
// dead-letter reason. Tail returns ErrNotFound if there is no such run.
func Tail(
	ctx context.Context, store *sqlite.Store, tenant, run string, after *TailCursor, limit int, withData bool,
) (Tailed, error) {
	tx, err := store.Reader().BeginTx(ctx, nil)
	if err != nil {
		return Tailed{}, fmt.Errorf("tail run %s: %w", run, err)
	}
	defer tx.Rollback()

	id, t, err := readRunStatus(ctx, tx, tenant, run)
	if err != nil {
		return Tailed{}, err
	}

	if after.branch != "" && after.branch != t.Branch {
		err = tx.QueryRowContext(ctx, "SELECT NOT EXISTS (SELECT 1 FROM branch WHERE ulid = ? AND run = ?)",
			after.branch, id).Scan(&t.Replaced)
		if err != nil {
			return Tailed{}, fmt.Errorf("tail run %s: %w", run, err)
		}
	}

	from := *after
	if err := t.read(ctx, tx, id, after, limit, withData); err != nil {
		return Tailed{}, fmt.Errorf("tail run %s: %w", run, err)
	}

	from.branch = t.Branch
	after.branch = t.Branch
	setCursors(t.Events, from)
	t.RunInfo.toWallClock(store)
	return t, nil
}

func (t *Tailed) read(ctx context.Context, tx *sql.Tx, run int64, after *TailCursor, limit int, withData bool) error {
	at := *after
	// The first branch may be reported already, and the last shows that there are more.
	branches, err := readBranches(ctx, tx, run, tailBranchesQuery, at.gen, limit+2)
	if err != nil {
		return err
	}

	for _, b := range branches {
		if len(t.Events) == limit {
			t.More = true
			break
		}

		if b.gen > at.gen {
			at.gen = b.gen
			at.step = b.forkStep
			if b.parent != "" {
				t.Events = append(t.Events, Event{
					Kind:   "rewind",
					Branch: b.ulid,
					Gen:    b.gen,
					Step:   b.forkStep,
					LSN:    b.forkLSN,
					Parent: b.parent,
					Reason: b.reason,
					AtUS:   b.openedUS,
				})
			}
		}

		at.step = max(at.step, t.oldest-1)
		upTo := b.headStep
		if remaining := int64(limit - len(t.Events)); upTo-at.step > remaining {
			upTo = at.step + remaining
			t.More = true
		}
		if upTo <= at.step {
			continue
		}

		steps, err := readStepEvents(ctx, tx, b, at.step, upTo, withData)
		if err != nil {
			return err
		}
		t.Events = append(t.Events, steps...)
		at.step = upTo
		if t.More {
			break
		}
	}

	if !t.More {
		dead, err := readDeadLetters(ctx, tx, run, &at, limit, withData)
		if err != nil {
			return err
		}
		t.Events = merge(t.Events, dead)
		t.More = len(dead) == limit
	}

	*after = at
	return nil
}

// merge inserts dead letters among the steps by time. The steps keep their order even if their timestamps do not.
func merge(steps, dead []Event) (all []Event) {
	for _, e := range steps {
		for len(dead) > 0 && dead[0].AtUS < e.AtUS {
			all, dead = append(all, dead[0]), dead[1:]
		}
		all = append(all, e)
	}
	return append(all, dead...)
}

// TailFrom returns a cursor before a run's newest steps and rewinds, at most last of them, and before the dead letters
// of that period. It returns ErrNotFound if there is no such run.
func TailFrom(ctx context.Context, store *sqlite.Store, tenant, run string, last int) (TailCursor, error) {
	tx, err := store.Reader().BeginTx(ctx, nil)
	if err != nil {
		return TailCursor{}, fmt.Errorf("tail run %s: %w", run, err)
	}
	defer tx.Rollback()

	id, t, err := readRunStatus(ctx, tx, tenant, run)
	if err != nil {
		return TailCursor{}, err
	}
	newest, err := readBranches(ctx, tx, id, newestBranchesQuery, 0, last+1)
	if err != nil {
		return TailCursor{}, fmt.Errorf("tail run %s: %w", run, err)
	}

	at, left := cursorBefore(newest, last)

	// Include at most last dead letters.
	err = tx.QueryRowContext(ctx, `SELECT ended_us, id
		FROM inbox
		WHERE run = ? AND outcome = 'dead'
		ORDER BY ended_us DESC, id DESC
		LIMIT 1 OFFSET ?`,
		id, last).Scan(&at.deadUS, &at.dead)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return TailCursor{}, fmt.Errorf("tail run %s: %w", run, err)
	}

	if left == 0 && last > 0 {
		first := Tailed{oldest: t.oldest}
		ahead := at
		ahead.deadUS = math.MaxInt64 // skip dead letters
		if err := first.read(ctx, tx, id, &ahead, 1, false); err != nil {
			return TailCursor{}, fmt.Errorf("tail run %s: %w", run, err)
		}
		if len(first.Events) > 0 && first.Events[0].AtUS > at.deadUS {
			at.deadUS = first.Events[0].AtUS
			at.dead = 0
		}
	}

	at.branch = t.Branch
	return at, nil
}

// cursorBefore returns the cursor before the newest steps and rewinds, at most last of them. The branches must be
// ordered newest first. left is how many fewer than last there are.
func cursorBefore(newest []branchRow, last int) (at TailCursor, left int64) {
	left = int64(last)
	for _, b := range newest {
		at = TailCursor{gen: b.gen, step: max(b.forkStep, b.headStep-left)}
		left -= b.headStep - at.step
		if left == 0 {
			break
		}

		at.gen--
		if b.parent != "" { // the rewind that opened the branch is an event too
			left--
		}
		at.step = math.MaxInt64 // after all steps of the previous branch
		if left == 0 {
			break
		}
	}

	return at, left
}

func readRunStatus(ctx context.Context, tx *sql.Tx, tenant, run string) (id int64, t Tailed, err error) {
	err = tx.QueryRowContext(ctx, `SELECT
			r.id,
			r.tenant,
			r.name,
			r.agent,
			iif(r.status = 'running' AND r.claim_alone IS NULL, 'ready', r.status),
			b.ulid,
			b.gen,
			b.head_step,
			b.head_lsn,
			r.attempts,
			COALESCE(r.last_error, ''),
			COALESCE(r.wake_us, 0),
			r.updated_us,
			r.claim,
			r.oldest
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.tenant = ? AND r.name = ? AND r.name <> ?`,
		tenant, run, record.NodeRun).
		Scan(&id, &t.Tenant, &t.Run, &t.Agent, &t.Status, &t.Branch, &t.Gen, &t.Step, &t.LSN,
			&t.Attempts, &t.LastError, &t.WakeUS, &t.UpdatedUS, &t.Claim, &t.oldest)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, Tailed{}, fmt.Errorf("%w: tenant %s has no run %s", validate.ErrNotFound, tenant, run)
	}
	if err != nil {
		return 0, Tailed{}, fmt.Errorf("tail run %s: %w", run, err)
	}

	return id, t, nil
}

type branchRow struct {
	id, gen            int64
	ulid, parent       string // parent "": root
	forkStep, forkLSN  int64
	headStep, openedUS int64
	reason             string
}

const (
	branchColumns = `SELECT
			b.id,
			b.gen,
			b.ulid,
			COALESCE(p.ulid, ''),
			b.fork_step,
			b.fork_lsn,
			b.head_step,
			b.opened_us,
			COALESCE(b.reason, '')
		FROM branch b
		LEFT JOIN branch p ON p.id = b.parent `
	tailBranchesQuery   = branchColumns + "WHERE b.run = ? AND b.gen >= ? ORDER BY b.gen LIMIT ?"
	newestBranchesQuery = branchColumns + "WHERE b.run = ? AND b.gen > ? ORDER BY b.gen DESC LIMIT ?"
)

func readBranches(
	ctx context.Context, tx *sql.Tx, run int64, query string, gen int64, limit int,
) ([]branchRow, error) {
	return sqlite.All(ctx, tx, "list branches", query, []any{run, gen, limit}, func(b *branchRow) []any {
		return []any{&b.id, &b.gen, &b.ulid, &b.parent, &b.forkStep, &b.forkLSN, &b.headStep, &b.openedUS, &b.reason}
	})
}

// tailQuery lists steps (?2, ?3] of branch ?1, newest first.
var tailQuery = `SELECT
		c.step,
		COALESCE(i.input_id, ''),
		COALESCE(i.type, ''),
		c.lsn,
		c.next,
		c.started_us,
		c.committed_us,
		iif(?4, i.data, NULL),
		c.id
	FROM ` + chain.Steps.Range("?1", "?2", "?3") + `
	LEFT JOIN inbox i ON i.id = c.input`

func readStepEvents(
	ctx context.Context, tx *sql.Tx, b branchRow, after, upTo int64, withData bool,
) (list []Event, err error) {
	var checkpoints []int64
	err = sqlite.EachRow(ctx, tx, "list steps", tailQuery, []any{b.id, after, upTo, withData},
		func(rows *sql.Rows) error {
			e := Event{Kind: "step", Branch: b.ulid, Gen: b.gen}
			var id int64
			err := rows.Scan(&e.Step, &e.Input, &e.InputType, &e.LSN, &e.Next, &e.StartedUS, &e.AtUS, &e.Data, &id)
			if err != nil {
				return err
			}
			list = append(list, e)
			checkpoints = append(checkpoints, id)
			return nil
		})
	if err != nil {
		return nil, err
	}

	for i := 0; withData && i < len(list); i++ {
		list[i].State, _, err = history.ReadState(ctx, tx, checkpoints[i])
		if err != nil {
			return nil, err
		}
	}

	slices.Reverse(list)
	return list, nil
}

// readDeadLetters reads the dead letters after the cursor and advances it. They are ordered by end time, because an
// earlier row may fail later.
func readDeadLetters(
	ctx context.Context, tx *sql.Tx, run int64, at *TailCursor, limit int, withData bool,
) (list []Event, err error) {
	err = sqlite.EachRow(ctx, tx, "list dead letters",
		`SELECT id, ended_us, input_id, type, COALESCE(reason, ''), iif(?4, data, NULL)
		FROM inbox
		WHERE run = ?1 AND outcome = 'dead' AND (ended_us, id) > (?2, ?3)
		ORDER BY ended_us, id
		LIMIT ?5`,
		[]any{run, at.deadUS, at.dead, withData, limit}, func(rows *sql.Rows) error {
			e := Event{Kind: "dead"}
			if err := rows.Scan(&at.dead, &e.AtUS, &e.Input, &e.InputType, &e.Reason, &e.Data); err != nil {
				return err
			}
			at.deadUS = e.AtUS
			e.Cursor.dead = at.dead
			list = append(list, e)
			return nil
		})
	return list, err
}

// TailCursor is the position in a run's history from which Tail continues. The zero value is the start.
//
// A run's branches become live in order of generation, and an abandoned branch gets no more steps. So (gen, step)
// orders a run's whole history, even across rewinds. A branch starts at its fork step.
type TailCursor struct {
	gen, step    int64
	deadUS, dead int64 // end time and row of the last dead letter returned
	// branch was live when the cursor was made. It tells the run from a later one of the same name; "": unknown.
	branch string
}

// String returns the cursor as opaque text for ParseTailCursor. The text has only letters, digits and hyphens.
func (c TailCursor) String() string {
	return fmt.Sprintf("%s-%x-%x-%x-%x", c.branch, c.gen, c.step, c.deadUS, c.dead)
}

var tailCursorForm = regexp.MustCompile(`^((?:[0-9A-Z]{26})?)-(\w+)-(\w+)-(\w+)-(\w+)$`)

// ParseTailCursor is the inverse of TailCursor.String. It returns ErrInvalid for any other text.
func ParseTailCursor(text string) (TailCursor, error) {
	var c TailCursor
	if m := tailCursorForm.FindStringSubmatch(text); m != nil {
		c.branch = m[1]
		for i, n := range []*int64{&c.gen, &c.step, &c.deadUS, &c.dead} {
			*n, _ = strconv.ParseInt(m[i+2], 16, 64) // an invalid number fails the comparison below
		}
	}

	if c.String() != text {
		return TailCursor{}, fmt.Errorf("%w cursor: %.100q is not a position in a run's history",
			validate.ErrInvalid, text)
	}
	return c, nil
}

// setCursors gives each event the cursor that follows it. from is the cursor before the first event. Steps and dead
// letters advance separate parts of a cursor, so it does not matter how a later call interleaves them.
func setCursors(events []Event, from TailCursor) {
	for i := range events {
		if e := &events[i]; e.Kind == "dead" {
			from.deadUS = e.AtUS
			from.dead = e.Cursor.dead
		} else {
			from.gen = e.Gen
			from.step = e.Step
		}
		events[i].Cursor = from
	}
}
