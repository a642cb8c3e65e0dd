package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// A record is damaged if it cannot be read, cannot be found or does not match its checksum. It is never published. A
// pending one holds its branch, and the other branches keep shipping. The reader that finds it adds a row to table
// damage, from which every process can report it. The row does not hold the branch: the record is read again after
// damageRetry and for every report, so the damage is no longer reported if the read error goes away.

// damageRetry is how long the relay waits before it reads a damaged record again.
const damageRetry = time.Minute

// Damage describes a branch with a damaged record, a run whose step failed because the database is damaged, or a table
// that cannot take new rows.
type Damage struct {
	// If Table is set, the only other field that is set is Cause.
	Table               string
	Tenant, Run, Branch string
	LSN                 int64 // the first damaged record that was found; 0 for a step
	Held                bool  // the record is pending, so the branch ships nothing from LSN on
	Cause               string
}

// String describes the damage in one line.
func (d Damage) String() string {
	where := "run " + d.Tenant + "/" + d.Run + " branch " + d.Branch
	switch {
	case d.Table != "":
		return "table " + d.Table + " cannot take new rows, so no run can start and steps may fail: " + d.Cause
	case d.LSN == 0:
		return where + " is stopped: " + d.Cause
	case d.Held:
		return fmt.Sprintf("%s is held at LSN %d: %s", where, d.LSN, d.Cause)
	}
	return fmt.Sprintf("%s cannot resend LSN %d: %s", where, d.LSN, d.Cause)
}

// damagedRecord is the position of a damaged record, and the error from reading it.
type damagedRecord struct {
	branch, lsn int64
	err         error
}

// LogTo makes the outbox log each damaged record that it finds, once.
func (o *Outbox) LogTo(log *slog.Logger) { o.log.Store(log) }

// NoteDamage adds a row to table damage. lsn is 0 for the next step of the branch's run, and cause must then be the
// run's last error.
func NoteDamage(ctx context.Context, tx *sqlite.Tx, branch, lsn int64, cause string) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO damage (branch, lsn, cause, found_us)
		VALUES (?, ?, ?, ?)
		ON CONFLICT DO UPDATE SET cause = excluded.cause`,
		branch, lsn, cause, tx.NowUS)
	if err != nil {
		return fmt.Errorf("record damage of branch %d: %w", branch, err)
	}
	return nil
}

// report logs and stores a damaged record, unless this process has already done so. It returns no error, because a full
// disk must not stop the other branches. The next read of the record retries.
func (o *Outbox) report(ctx context.Context, tenant, run, ulid string, d *damagedRecord) {
	key := [2]int64{d.branch, d.lsn}
	if _, done := o.reported.Load(key); done {
		return
	}

	if log := o.log.Load(); log != nil {
		log.Error("damaged record is not sent; run postrider doctor",
			"tenant", tenant, "run", run, "branch", ulid, "lsn", d.lsn, "err", d.err)
	}

	err := o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		return NoteDamage(ctx, tx, d.branch, d.lsn, d.err.Error())
	})
	if err == nil {
		o.reported.Store(key, true)
	}
}

// neededSQL is true if record lsn of branch b must exist and may still be sent.
func neededSQL(lsn string) string {
	return fmt.Sprintf(`(%[1]s <= b.exportable AND (%[1]s > max(b.fork_lsn, b.gone_lsn)
		OR EXISTS (SELECT 1 FROM dead WHERE branch = b.id AND lsn = %[1]s AND reason = 'poison' AND dropped_us IS NULL)
		OR EXISTS (
			SELECT 1
			FROM device_message m
			WHERE m.branch = b.id AND m.lsn = %[1]s AND m.lsn > (SELECT shipped FROM device_queue WHERE id = b.id))
		OR EXISTS (SELECT 1 FROM unreceipted WHERE branch = b.id AND lsn = %[1]s)))`, lsn)
}

// Damaged lists the damage that the node and its relay have found and that still exists. A branch has at most one entry
// for its records, preferably the one that holds it, and one for its run's step. The list starts with the tables that
// cannot take new rows.
func (o *Outbox) Damaged(ctx context.Context) (list []Damage, err error) {
	err = o.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		list, err = listDamage(ctx, tx)
		return err
	})
	if err != nil {
		return list, fmt.Errorf("list damage: %w", err)
	}
	return list, nil
}

func listDamage(ctx context.Context, tx *sqlite.Snapshot) (list []Damage, err error) {
	if list, err = unwritableTables(ctx, tx); err != nil {
		return nil, err
	}

	v := verifier{from: tx}
	listed := int64(0)
	err = sqlite.EachRow(ctx, tx, "", `SELECT
			b.id,
			b.tenant,
			r.name,
			iif(g.lsn = 0, (SELECT ulid FROM branch WHERE id = r.live), b.ulid),
			g.lsn,
			g.lsn > min(b.shipped, COALESCE(q.shipped, b.shipped)) AS held,
			g.cause
		FROM damage g
		CROSS JOIN branch b ON b.id = g.branch
		CROSS JOIN run r ON r.id = b.run`+joinDeviceQueue("g")+`
		WHERE iif(g.lsn = 0, r.last_error IS g.cause, `+neededSQL("g.lsn")+`)
		ORDER BY b.id, held DESC, g.lsn`,
		nil, func(rows *sql.Rows) error {
			var d Damage
			var branch int64
			if err := rows.Scan(&branch, &d.Tenant, &d.Run, &d.Branch, &d.LSN, &d.Held, &d.Cause); err != nil {
				return err
			}

			if d.LSN != 0 {
				if branch == listed {
					return nil
				}
				if _, err := v.read(ctx, branch, d.LSN-1, d.LSN); !sqlite.IsDamage(err) {
					return err // nil if the record is readable again
				}
				listed = branch
			}
			list = append(list, d)
			return nil
		})
	return list, err
}

// unwritableTables reads the last page of each table that all runs append to. If it is damaged, no run can start, so
// there may be no branch to which table damage could attribute the failure.
func unwritableTables(ctx context.Context, tx *sqlite.Snapshot) (list []Damage, err error) {
	for _, table := range []string{"outbox", "checkpoint", "inbox"} {
		err := tx.QueryRowContext(ctx, "SELECT max(id) FROM main."+table).Scan(new(sql.NullInt64))
		if sqlite.IsDamage(err) {
			list = append(list, Damage{Table: table, Cause: err.Error()})
		} else if err != nil {
			return nil, err
		}
	}
	return list, nil
}

// Verify reads the records that may still be sent or resent, and lists the first damaged one of each branch. Branches
// with pending records come first. If ctx ends, Verify returns the damage found so far, with the context's error.
func (o *Outbox) Verify(ctx context.Context) (list []Damage, err error) {
	tx, err := snapshot(ctx, o.store)
	if err != nil {
		return nil, fmt.Errorf("verify records: %w", err)
	}
	defer tx.Rollback()

	const names = "b.id, b.tenant, r.name, b.ulid FROM branch b JOIN run r ON r.id = b.run"
	v := verifierIn(tx)
	listed := map[int64]bool{}
	err = sqlite.EachRow(ctx, tx, "verify records", `SELECT b.shipped, b.exportable, 1, `+names+`
		WHERE b.shipped < b.exportable
		UNION ALL
		SELECT m.lsn - 1, m.lsn, 1, `+names+`
		JOIN device_queue q ON q.id = b.id AND q.shipped < q.exportable
		JOIN device_message m ON m.branch = b.id AND m.lsn > q.shipped AND m.lsn <= min(q.exportable, b.shipped)
		UNION ALL
		SELECT max(b.fork_lsn, b.gone_lsn), min(b.shipped, b.exportable), 0, `+names+`
		UNION ALL
		SELECT p.lsn - 1, p.lsn, 0, `+names+`
		JOIN (
			SELECT branch, lsn
			FROM dead
			WHERE reason = 'poison' AND dropped_us IS NULL
			UNION ALL
			SELECT branch, lsn
			FROM unreceipted
		) p ON p.branch = b.id AND p.lsn <= min(b.gone_lsn, b.exportable)`,
		nil, func(rows *sql.Rows) error {
			var d Damage
			var branch, from, to int64
			if err := rows.Scan(&from, &to, &d.Held, &branch, &d.Tenant, &d.Run, &d.Branch); err != nil {
				return err
			}

			for ; from < to && !listed[branch]; from = chain.Floor(from + quantum) {
				_, bad, err := v.readIntact(ctx, branch, from, min(to, chain.Floor(from+quantum)))
				if err != nil {
					return fmt.Errorf("branch %s: %w", d.Branch, err)
				}
				if bad != nil {
					d.LSN = bad.lsn
					d.Cause = bad.err.Error()
					listed[branch] = true
					list = append(list, d)
				}
			}
			return nil
		})
	return list, err
}

// readUntilDamage is the slow path of readRecords, after a read that looked like damage. It uses a snapshot, because a
// rewind followed by retention may also make records disappear. It returns the intact records before the first damaged
// one. If there are none, it reports the damage, and returns it as an error.
func (o *Outbox) readUntilDamage(
	ctx context.Context, c candidate, from, hi, budget int64, keepDead bool,
) (items []Item, err error) {
	base, err := o.emptyItem(ctx, c)
	if err != nil {
		return nil, err
	}

	tx, err := snapshot(ctx, o.store)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()

	var exportable int64
	err = tx.QueryRowContext(ctx, "SELECT b.exportable FROM branch b WHERE b.id = ?1 AND "+neededSQL("?2"),
		c.id, from+1).Scan(&exportable)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	v := verifierIn(tx)
	for lsn := from + 1; lsn <= min(hi, exportable); lsn++ {
		one, err := v.read(ctx, c.id, lsn-1, lsn)
		switch {
		case err != nil && len(items) > 0:
			return items, nil
		case sqlite.IsDamage(err):
			o.report(ctx, c.tenant, c.run, c.ulid, &damagedRecord{c.id, lsn, err})
			return nil, err
		case err != nil:
			return nil, err
		}

		it := one[0].Item
		it.Node = base.Node
		it.DB = base.DB
		it.Key = base.Key
		it.Gen = base.Gen
		it.Epoch = base.Epoch
		budget -= size(&it.Record)
		o.prepare(&it, one[0].poison, keepDead)
		items = append(items, it)
		if budget <= 0 {
			break
		}
	}

	return items, nil
}

// postpone runs an update that delays the next read of a record. The update's parameters are the time, the
// branch and the LSN.
func (o *Outbox) postpone(ctx context.Context, update string, branch, lsn int64, delay time.Duration) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if _, _, err := tx.Exec(ctx, update, tx.SteadyUS+delay.Microseconds(), branch, lsn); err != nil {
			return fmt.Errorf("postpone record %d of branch %d: %w", lsn, branch, err)
		}
		return nil
	})
}
