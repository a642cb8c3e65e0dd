package query

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

// Lag describes the input of an agent that has been due for longest. It leaves out the inputs of steps in flight, and
// those of paused, done and failed runs. The wait for a place under a concurrency limit does not count.
type Lag struct {
	Agent       string
	Hosted      bool
	Tenant, Run string        // empty if no input is due
	DueUS       int64         // wall clock; 0: no input is due
	Age         time.Duration // time since DueUS
}

// lagSQL reads one index entry for each of up to ?2 runs of each kind. Runs come in the order of their wake times, so
// those that are due precede those that only wait for a timer. ?1 is steady time, ?3 the agent, and ?4 whether
// it is hosted. The inner max is NULL for a run that waits for a place.
const lagSQL = `SELECT o.tenant, o.name, oldest.due
	FROM (
		SELECT r.id, min(max(iif(p.run IS NULL, 0, p.held_us), (
			SELECT ` + inbox.WaitingSinceSQL + `
			FROM main.inbox i INDEXED BY inbox_pending
			WHERE i.run = r.id AND i.due_us <= ?1 AND i.id IS NOT r.in_flight AND ` + inbox.PendingSQL + `
			ORDER BY i.due_us LIMIT 1
		))) AS due
		FROM (
			SELECT id, iif(claim_alone IS NULL, NULL, claim_input) AS in_flight
			FROM main.run INDEXED BY run_running
			WHERE status = 'running' AND agent = ?3
			UNION ALL
			SELECT id, NULL FROM (
				SELECT id
				FROM main.run INDEXED BY run_wake
				WHERE status IN ('ready', 'waiting') AND agent = ?3
				ORDER BY wake_us LIMIT ?2
			)
			UNION ALL
			SELECT id, NULL FROM (
				SELECT id
				FROM main.run INDEXED BY run_unhosted
				WHERE status = 'unhosted' AND NOT ?4 AND agent = ?3
				ORDER BY id LIMIT ?2
			)
		) r
		LEFT JOIN postrider_place p ON p.run = r.id
	) oldest
	CROSS JOIN main.run o ON o.id = oldest.id
	WHERE oldest.due IS NOT NULL`

// ReadLag returns the lag of each agent that the node has ever hosted, ordered by name. Its cost does not grow with
// the length of the queues. Of an agent's runs that are ready or waiting, it examines the 5,000 whose turn comes first.
func ReadLag(ctx context.Context, store *sqlite.Store) (list []Lag, err error) {
	err = store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		list, err = sqlite.All(ctx, tx, "list agents", "SELECT name, hosted FROM agent ORDER BY name", nil,
			func(l *Lag) []any { return []any{&l.Agent, &l.Hosted} })
		for i := 0; i < len(list) && err == nil; i++ {
			err = list[i].read(ctx, store, tx)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return list, nil
}

func (l *Lag) read(ctx context.Context, store *sqlite.Store, tx *sqlite.Snapshot) error {
	var dueUS int64
	now := store.SteadyUS()
	err := sqlite.GetRow(ctx, tx, lagSQL, []any{now, maxExaminedRuns, l.Agent, l.Hosted}, &l.Tenant, &l.Run, &dueUS)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("find the oldest due input of agent %s: %w", l.Agent, err)
	}

	l.DueUS = store.Wall(dueUS)
	l.Age = time.Duration(now-dueUS) * time.Microsecond
	return nil
}
