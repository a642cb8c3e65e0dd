package fold

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"

	"postrider/internal/sqlite"
)

// Branches holds all stored events under a run name, including abandoned and parked events and all histories.
type Branches struct {
	Tenant, Node, Run string
	Branches          []Branch // sorted by (Epoch, Gen, Branch)

	OriginalName string // see Fold.OriginalName
}

// Branch is one line of a run's history.
type Branch struct {
	Branch string
	Gen    int64 // 0 if the branch has only been named as another branch's parent
	Epoch  int64 // 0 in the same case
	// Known means that its start is known from LSN 1, branch.opened, heads or a hole. Otherwise it cannot be placed in
	// the run.
	Known    bool
	Live     bool   // a history ends on this branch
	Parent   string // empty for a root or unknown branch
	ForkStep int64
	ForkLSN  int64
	// The number of Records in each state. Parked events follow a gap. Abandoned events were undone by a rewind or a
	// restore.
	Shown, Parked, Abandoned int64
	Records                  []BranchRecord
}

// BranchRecord is one event of a branch.
type BranchRecord struct {
	ShownRecord
	State string // shown, parked or abandoned
}

// AppendJSON appends {"tenant","node","run","branches":[…]} to dst. Event data is copied byte for byte.
func (b *Branches) AppendJSON(dst []byte) []byte {
	dst = appendString(append(dst, `{"tenant":`...), b.Tenant)
	dst = appendString(append(dst, `,"node":`...), b.Node)
	dst = appendString(append(dst, `,"run":`...), b.Run)
	dst = appendOriginalName(dst, b.OriginalName)

	dst = append(dst, `,"branches":[`...)
	for i := range b.Branches {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = b.Branches[i].AppendJSON(dst)
	}
	return append(dst, "]}"...)
}

// AppendJSON appends
// {"branch","gen","epoch","known","live","parent","fork_step","fork_lsn","shown","parked","abandoned",
// "records":[{"lsn","state","type","data","subject","time"}]} to dst.
func (b *Branch) AppendJSON(dst []byte) []byte {
	dst = appendString(append(dst, `{"branch":`...), b.Branch)
	dst = strconv.AppendInt(append(dst, `,"gen":`...), b.Gen, 10)
	dst = strconv.AppendInt(append(dst, `,"epoch":`...), b.Epoch, 10)
	dst = strconv.AppendBool(append(dst, `,"known":`...), b.Known)
	dst = strconv.AppendBool(append(dst, `,"live":`...), b.Live)
	dst = appendString(append(dst, `,"parent":`...), b.Parent)
	dst = strconv.AppendInt(append(dst, `,"fork_step":`...), b.ForkStep, 10)
	dst = strconv.AppendInt(append(dst, `,"fork_lsn":`...), b.ForkLSN, 10)
	dst = strconv.AppendInt(append(dst, `,"shown":`...), b.Shown, 10)
	dst = strconv.AppendInt(append(dst, `,"parked":`...), b.Parked, 10)
	dst = strconv.AppendInt(append(dst, `,"abandoned":`...), b.Abandoned, 10)

	dst = append(dst, `,"records":[`...)
	for i, r := range b.Records {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = strconv.AppendInt(append(dst, `{"lsn":`...), r.LSN, 10)
		dst = r.appendContent(appendString(append(dst, `,"state":`...), r.State))
	}
	return append(dst, "]}"...)
}

// Branches returns all stored events of a run, whereas Show returns only its live lineage. The arguments and errors are
// the same as for Show.
func (f *Fold) Branches(ctx context.Context, tenant, run, node string) (*Branches, error) {
	all := &Branches{Tenant: tenant, Run: run}
	err := f.snapshot(ctx, func(tx *sql.Tx) error {
		s := &Shown{Tenant: tenant, Run: run}
		id, err := findRun(ctx, tx, s, node)
		if err != nil {
			return err
		}

		all.Node, all.OriginalName = s.Node, s.OriginalName
		return all.read(ctx, tx, id)
	})
	if err != nil {
		return nil, fmt.Errorf("show branches of run %s of tenant %s: %w", run, tenant, err)
	}
	return all, nil
}

// read loads all branches of a run, with their events.
func (all *Branches) read(ctx context.Context, tx *sql.Tx, run int64) error {
	list, err := lineages(ctx, tx, run)
	if err != nil {
		return err
	}
	shownUpto, err := lastShownLSNs(ctx, tx, list)
	if err != nil {
		return err
	}

	return sqlite.EachRow(ctx, tx, "list branches", `
		SELECT
			b.id,
			b.ulid,
			b.gen,
			b.epoch,
			b.known,
			coalesce(p.ulid, ''),
			coalesce(b.fork_step, 0),
			b.fork_lsn
		FROM branch b
		LEFT JOIN branch p ON p.id = b.parent
		WHERE b.run = ?
		ORDER BY b.epoch, b.gen, b.ulid`,
		[]any{run}, func(rows *sql.Rows) error {
			var branch int64
			var b Branch
			err := rows.Scan(&branch, &b.Branch, &b.Gen, &b.Epoch, &b.Known, &b.Parent, &b.ForkStep, &b.ForkLSN)
			if err != nil {
				return err
			}

			own, upto := segment{}, int64(0) // this branch's part of a lineage, if any
			for i, l := range list {
				for _, p := range l.segments {
					if p.branch == branch {
						own, upto = p, shownUpto[i]
					}
				}
				b.Live = b.Live || l.known && l.head().branch == branch
			}

			err = b.read(ctx, tx, branch, func(lsn int64) string {
				switch {
				case lsn <= own.lo || lsn > own.hi:
					return "abandoned"
				case lsn <= upto:
					return "shown"
				}
				return "parked"
			})
			if err != nil {
				return err
			}

			all.Branches = append(all.Branches, b)
			return nil
		})
}

// lastShownLSNs returns the LSN of the last shown event of each lineage, or 0 for an unplaced branch.
func lastShownLSNs(ctx context.Context, tx *sql.Tx, list []lineage) ([]int64, error) {
	lsns := make([]int64, len(list))
	for i, l := range list {
		if !l.known {
			continue
		}

		var shown Shown
		if err := shown.readLineage(ctx, tx, l.segments); err != nil {
			return nil, err
		}
		lsns[i] = shown.LSN
	}
	return lsns, nil
}

// read loads the events of a branch into b, and uses state to classify each one.
func (b *Branch) read(ctx context.Context, tx *sql.Tx, branch int64, state func(lsn int64) string) error {
	return sqlite.EachRow(ctx, tx, "list events",
		"SELECT lsn, type, data, subject, occurred_us FROM record WHERE branch = ? AND shown = 1 ORDER BY lsn",
		[]any{branch}, func(rows *sql.Rows) error {
			r := BranchRecord{Branch: b.Branch}
			if err := rows.Scan(&r.LSN, &r.Type, &r.Data, &r.Subject, (*storedTime)(&r.Time)); err != nil {
				return err
			}

			r.State = state(r.LSN)
			switch r.State {
			case "shown":
				b.Shown++
			case "parked":
				b.Parked++
			default:
				b.Abandoned++
			}

			b.Records = append(b.Records, r)
			return nil
		})
}
