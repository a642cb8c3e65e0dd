package ticker

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

const (
	// maxClockRollback is how far the wall clock may be set back without ticks being repeated. After a larger
	// correction, a schedule continues from the new time, or it could be silent for years.
	maxClockRollback = 3 * time.Hour
	// countBatch limits the ticks that one call of advance counts, because the clock may have jumped by decades.
	countBatch = 10_000
)

// position is how far a schedule has ticked. Times are microseconds on the schedule's clock.
type position struct {
	Schedule
	loaded    bool
	announced bool  // the start is logged
	due       int64 // ticks since the last one that was stored
	// latest is the last of the due ticks. If none is due, it is the stored position.
	latest   int64
	next     int64 // the tick after latest
	counting bool  // more ticks are due than advance has counted
	// ahead is the stored position while the schedule ticks by a clock that is far behind it. Otherwise it is 0.
	ahead   int64
	triedUS int64 // steady time of the first attempt to start a run for the due tick; 0: none
}

// Register deletes the positions of schedules that are no longer configured.
func (t *Ticker) Register(ctx context.Context, tx *sqlite.Tx) error {
	var unused [][]any
	err := sqlite.EachRow(ctx, tx, "list schedules", "SELECT run_name, agent, spec FROM schedule", nil,
		func(rows *sql.Rows) error {
			var run, agent, spec string
			err := rows.Scan(&run, &agent, &spec)
			configured := slices.ContainsFunc(t.positions, func(p *position) bool {
				return p.Run == run && p.Agent == agent && p.Spec.String() == spec
			})
			if !configured {
				unused = append(unused, []any{run, agent, spec})
			}
			return err
		})
	if err != nil {
		return fmt.Errorf("register schedules: %w", err)
	}

	for _, key := range unused {
		_, _, err := tx.Exec(ctx, "DELETE FROM schedule WHERE run_name = ? AND agent = ? AND spec = ?", key...)
		if err != nil {
			return fmt.Errorf("register schedules: %w", err)
		}
	}
	return nil
}

// locate loads the position of a schedule if necessary. A new schedule starts now, and so does one that is far ahead of
// the clock. While the node waits for a clock that is evidently wrong, the position stays unloaded.
func (t *Ticker) locate(ctx context.Context, p *position, now int64) error {
	caughtUp := p.ahead != 0 && p.ahead-now <= maxClockRollback.Microseconds()
	if p.loaded && p.latest <= now && !caughtUp {
		return nil
	}

	var last int64
	err := t.store.Get(ctx, "SELECT last_us FROM schedule WHERE run_name = ? AND agent = ? AND spec = ?",
		[]any{p.Run, p.Agent, p.Spec.String()}, &last)
	downtime, setBack := t.store.Downtime(), err == nil && last-now > maxClockRollback.Microseconds()
	p.ahead = 0
	switch {
	case downtime.Suspect(), setBack && t.basis.waiting:
		p.loaded = false
		return nil
	case setBack && downtime.Behind(): // the stored position is right once the clock is corrected
		p.ahead, last = last, now
	case setBack, errors.Is(err, sql.ErrNoRows):
		last = now
		err = t.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error { return p.save(ctx, tx, now, 0) })
	}
	p.loaded = err == nil
	if err != nil {
		return fmt.Errorf("load schedule %q: %w", p.Spec, err)
	}

	p.due = 0
	p.moveTo(last)
	if !p.announced {
		p.announced = true
		next := time.UnixMicro(p.next + t.now().wallOffset(p)).In(p.Spec.Zone())
		t.log.Info("schedule started", "schedule", p.Spec.String(), "agent", p.Agent, "run", p.Run, "next", next)
	}

	return nil
}

// save stores the position and, unless it is 0, the inbox row of the tick at that position.
func (p *position) save(ctx context.Context, tx *sqlite.Tx, last, input int64) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO schedule (run_name, agent, spec, last_us, input)
		VALUES (?1, ?2, ?3, ?4, ?5)
		ON CONFLICT DO UPDATE SET last_us = ?4, input = COALESCE(?5, input)`,
		p.Run, p.Agent, p.Spec.String(), last, sqlite.NullIfZero(input))
	return err
}

func (p *position) moveTo(us int64) {
	p.latest = us
	p.next = math.MaxInt64
	if next := p.Spec.Next(time.UnixMicro(us)); !next.IsZero() {
		p.next = next.UnixMicro()
	}
}

// advance counts the ticks that are due.
func (p *position) advance(now int64) {
	if p.Spec.IsInterval() && p.next <= now {
		interval := p.next - p.latest
		n := (now - p.latest) / interval
		p.due += n
		p.moveTo(p.latest + n*interval)
	}

	for i := 0; i < countBatch && p.next <= now; i++ {
		p.due++
		p.moveTo(p.next)
	}
	p.counting = p.next <= now
}

// input returns the input for the latest due tick.
func (p *position) input(now clocks, revisions int) inbox.Arrival {
	spec, wallUS := p.Spec.String(), now.wallTime(p)
	data, _ := json.Marshal(struct { // strings and numbers always marshal
		Schedule string `json:"schedule"`
		Time     string `json:"time"`
		Missed   int64  `json:"missed"`
	}{spec, time.UnixMicro(wallUS).In(p.Spec.Zone()).Format("2006-01-02T15:04:05.999Z07:00"), p.due - 1})

	sum := sha256.Sum256([]byte(spec))
	id := fmt.Sprintf("tick-%x-%d", sum[:4], p.latest/1000)
	if p.Spec.IsInterval() && revisions > 0 { // a revision may move a tick onto the steady time of an earlier one
		id += fmt.Sprint("-", revisions)
	}

	return inbox.Arrival{
		Tenant:     record.DefaultTenant,
		Agent:      p.Agent,
		Run:        p.Run,
		Type:       "schedule.tick",
		Source:     "schedule",
		Data:       data,
		ID:         id,
		ExplicitID: true,
		OriginUS:   wallUS,
		PositionUS: wallUS - now.wall + now.steady,

		OriginalName: record.OriginalName(p.Run, p.OriginalName),
	}
}
