package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Nobody comes to drop the dead letters of an unattended agent. For the disk budget, those between the first and the
// newest of a cause are history. The first counts them in inbox.repeats.

// maxDeadCauses limits the causes that are told apart for one agent. Further ones count as one.
const maxDeadCauses = 256

// deadLetter is a row of table inbox.
type deadLetter struct {
	id, size, repeats           int64
	tenant, agent, run, inputID string
	reason                      string
	// work is set for a timer, a command or the result of a call. No later report makes up for one of those.
	work bool
}

// deadScan is the progress of one search for repeated dead letters.
type deadScan struct {
	tenant    string
	id        int64
	causes    map[deadOwner]map[string]*deadCause
	workBytes int64 // size of the dead letters that were passed over as work
}

type deadOwner struct{ tenant, agent string }

// deadCause has the first dead letter of a cause and the latest that the search has met after it.
type deadCause struct{ first, latest, latestSize int64 }

// repeat is a dead letter that may be deleted while the first and a newer one of its cause are still there.
type repeat struct{ id, first, newer int64 }

// deadLettersQuery lists the dead letters after tenant ?2 and ID ?3, up to ID ?4, at steady time ?1.
const deadLettersQuery = `SELECT
		i.id,
		192 + length(i.data) + COALESCE(length(i.error_detail), 0),
		i.tenant, i.agent, i.run_name, i.input_id,
		COALESCE(i.reason, ''),
		COALESCE(i.repeats, 0),
		NOT ` + inbox.DroppableSQL + `
	FROM inbox i INDEXED BY inbox_dead
	WHERE i.outcome = 'dead' AND (i.tenant, i.id) > (?2, ?3) AND +i.id <= ?4 AND NOT ` + inbox.UnansweredSQL + `
	ORDER BY i.tenant, i.id LIMIT ?5`

// thinDeadInputs deletes a batch of the repeated dead letters up to the horizon, except for work.
func (c *Cleaner) thinDeadInputs(ctx context.Context) (more bool, err error) {
	return c.thinDeadLetters(ctx, &c.pass.deadInputs, false)
}

// thinDeadWork does the same for work, once no history is left and only if it takes a real share of the budget.
func (c *Cleaner) thinDeadWork(ctx context.Context) (more bool, err error) {
	if c.pass.deadInputs.workBytes <= max(c.space.lastResort.limit, minDisk)/smallShare {
		return false, nil
	}
	needed, err := c.lastResort(ctx, c.space.lastResort.low)
	if err != nil {
		return false, err
	}
	if !needed {
		return false, nil
	}
	return c.thinDeadLetters(ctx, &c.pass.deadWork, true)
}

func (c *Cleaner) thinDeadLetters(ctx context.Context, scan *deadScan, work bool) (more bool, err error) {
	left := c.batch()
	letters, err := sqlite.All(ctx, c.store, "list dead letters", deadLettersQuery,
		[]any{c.store.SteadyUS(), scan.tenant, scan.id, c.horizon().input, left.rows},
		func(l *deadLetter) []any {
			return []any{&l.id, &l.size, &l.tenant, &l.agent, &l.run, &l.inputID, &l.reason, &l.repeats, &l.work}
		})
	if sqlite.IsDamage(err) { // the index alone leads past the page
		c.warnOfDamage(err)
		err = c.store.Get(ctx, `SELECT tenant, id
			FROM inbox INDEXED BY inbox_dead
			WHERE outcome = 'dead' AND (tenant, id) > (?, ?)
			ORDER BY tenant, id LIMIT 1`,
			[]any{scan.tenant, scan.id}, &scan.tenant, &scan.id)
		return true, err
	}
	if err != nil {
		return false, err
	}
	if len(letters) == 0 {
		return false, nil
	}

	var repeats []repeat
	for _, l := range letters {
		if unattended := c.policy.Unattended(l.agent); unattended && l.work == work {
			cause := scan.find(&l, c.causeOf(&l))
			if cause.latest != 0 && !left.take(cause.latestSize) {
				break
			}
			if cause.latest != 0 {
				repeats = append(repeats, repeat{id: cause.latest, first: cause.first, newer: l.id})
			}
			if l.id != cause.first {
				cause.latest = l.id
				cause.latestSize = l.size
			}
		} else if unattended && l.work {
			scan.workBytes += l.size
		}
		scan.tenant = l.tenant
		scan.id = l.id
	}

	if err = c.deleteRepeats(ctx, repeats); sqlite.IsDamage(err) {
		c.warnOfDamage(err)
		scan.causes = nil // the first of a cause may lie next to the damage, and have no room for its count
		return true, nil
	}
	return true, err
}

func (c *Cleaner) causeOf(l *deadLetter) string {
	reason := strings.TrimPrefix(l.reason, countNote(l.repeats))
	return c.policy.Cause(strings.NewReplacer("run "+l.run, "run", "input "+l.inputID, "input").Replace(reason))
}

// find returns the entry for a cause, which begins with l if it is new.
func (s *deadScan) find(l *deadLetter, cause string) *deadCause {
	if s.causes == nil {
		s.causes = map[deadOwner]map[string]*deadCause{}
	}
	owner := deadOwner{l.tenant, l.agent}
	if s.causes[owner] == nil {
		s.causes[owner] = map[string]*deadCause{}
	}

	// Errors that contain data can use up the causes. Their first words then still tell a new kind of error from them.
	causes := s.causes[owner]
	if causes[cause] == nil && len(causes) >= maxDeadCauses/8 {
		cause = record.Truncate(cause, 40)
	}
	if causes[cause] == nil && len(causes) >= maxDeadCauses {
		cause = ""
	}

	if causes[cause] == nil {
		causes[cause] = &deadCause{first: l.id}
	}
	return causes[cause]
}

func (c *Cleaner) deleteRepeats(ctx context.Context, repeats []repeat) error {
	if len(repeats) == 0 {
		return nil
	}

	budget := c.budget
	err := c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		budget = c.budget
		for _, r := range repeats {
			if err := r.remove(ctx, tx); err == nil {
				budget.DeadLetters++
			} else if !errors.Is(err, sql.ErrNoRows) {
				return fmt.Errorf("delete dead letter %d: %w", r.id, err)
			}
		}
		return budget.Save(ctx, tx)
	})
	if err != nil {
		return err
	}

	deleted := budget.DeadLetters - c.budget.DeadLetters
	c.budget = budget
	c.pass.removed += int(deleted)
	c.m.deadLetters.Add(float64(deleted))
	if c.throttle.Allow("dead letters") {
		c.log.Info("deleted repeated dead letters to free space; the first and the newest of each cause stay",
			"cause", c.cause(), "total", budget.DeadLetters)
	}
	return nil
}

// remove deletes the dead letter and counts it. It returns sql.ErrNoRows if an operator has requeued or dropped any of the three.
func (r repeat) remove(ctx context.Context, tx *sqlite.Tx) error {
	var inherited, count int64
	var reason string
	err := tx.Get(ctx, `DELETE FROM inbox
		WHERE id = ?1 AND (SELECT count(*) FROM inbox WHERE id IN (?1, ?2, ?3) AND +outcome = 'dead') = 3
		RETURNING COALESCE(repeats, 0)`,
		[]any{r.id, r.first, r.newer}, &inherited)
	if err != nil {
		return err
	}
	err = tx.Get(ctx, "SELECT COALESCE(repeats, 0), COALESCE(reason, '') FROM inbox WHERE id = ?",
		[]any{r.first}, &count, &reason)
	if err != nil {
		return err
	}

	total := count + inherited + 1
	_, _, err = tx.Exec(ctx, "UPDATE inbox SET repeats = ?, reason = ? WHERE id = ?",
		total, countNote(total)+strings.TrimPrefix(reason, countNote(count)), r.first)
	return err
}

// countNote starts the reason of a dead letter with repeats, so that every list shows their number.
func countNote(repeats int64) string {
	return fmt.Sprintf("[+%d similar, deleted for --max-disk] ", repeats)
}
