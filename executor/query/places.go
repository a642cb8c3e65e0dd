package query

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"postrider/executor/internal/history"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// queuedAgentsSQL selects the workflows that have a run which waits only for a place.
const queuedAgentsSQL = `SELECT a.name
	FROM agent a
	WHERE a.concurrency IS NOT NULL AND EXISTS (
		SELECT 1
		FROM postrider_place q
		CROSS JOIN run r ON r.id = q.run
		WHERE q.agent = a.name AND q.held_us IS NULL AND r.status <> 'paused' AND ` + runstate.AwaitsPlaceSQL + `
	)`

// holdersSQL selects the first ?3 runs that hold a place of agent ?2.
const holdersSQL = awaitedSQL + `
	WHERE r.id IN (SELECT run FROM postrider_place WHERE agent = ?2 AND held_us IS NOT NULL ORDER BY held_us LIMIT ?3)`

// describeStuckQueues names the workflows whose waiting runs can get no place, because every run that holds one is stuck.
func describeStuckQueues(ctx context.Context, store *sqlite.Store) (lines []string, err error) {
	err = store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		agents, err := sqlite.Column[string](ctx, tx, "list workflows with a queue", queuedAgentsSQL)
		if err != nil {
			return err
		}

		// Workflows can wait for each other's places. So each queue counts as stuck until one of its holders turns out to
		// be able to end, which may clear others.
		stuck := map[string]string{}
		for _, agent := range agents {
			stuck[agent] = ""
		}
		for count := -1; count != len(stuck); {
			count = len(stuck)
			for agent := range stuck {
				if stuck[agent], err = whyQueueIsStuck(ctx, tx, agent, stuck, store.SteadyUS()); err != nil {
					return err
				}
				if stuck[agent] == "" {
					delete(stuck, agent)
				}
			}
		}

		for _, agent := range slices.Sorted(maps.Keys(stuck)) {
			lines = append(lines, fmt.Sprintf("workflow %s: runs wait for a place, and no active run can end: %s", agent, stuck[agent]))
		}
		return nil
	})
	return lines, err
}

// whyQueueIsStuck describes a stuck holder of an agent's places, or returns "" if any holder can end. The keys of stuck are
// the workflows whose places count as unobtainable.
func whyQueueIsStuck(
	ctx context.Context, tx *sqlite.Snapshot, agent string, stuck map[string]string, nowUS int64,
) (why string, err error) {
	holders, err := sqlite.All(ctx, tx, "list active runs", holdersSQL, []any{nowUS, agent, maxFamily}, (*Awaited).dest)
	if err != nil {
		return "", err
	}

	for _, holder := range holders {
		f := Family{Runs: []Awaited{holder}}
		if err := f.addChildren(ctx, tx, holder.tenant, nowUS); err != nil && !history.IsUnreadable(err) {
			return "", err
		}
		if why = f.obstacle(stuck); why == "" {
			break
		}
	}
	return why, nil
}

// obstacle says what keeps a family's first run from ending, or returns "". stuck is as for whyQueueIsStuck.
func (f *Family) obstacle(stuck map[string]string) string {
	for i := range f.Runs {
		run := &f.Runs[i]
		name := run.tenant + "/" + run.Run
		_, hasStuckQueue := stuck[run.Agent]

		switch {
		case run.Stopped != "":
			return fmt.Sprintf("run %s is %s", name, run.Stopped)
		case run.Uncertain != "":
			return fmt.Sprintf("run %s has an uncertain call of %s", name, run.Uncertain)
		case run.AwaitsPlace && hasStuckQueue:
			return fmt.Sprintf("run %s/%s waits for its child %s, which waits for a place", run.tenant, f.Runs[0].Run, run.Run)
		}
	}
	return ""
}
