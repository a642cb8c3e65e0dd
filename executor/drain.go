package executor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// A node that stops may wait minutes for its calls, and a valve must not stay open that much longer. So the runs of
// devices continue. But nothing would end a hold after the exit, so they take no new hold and command only their rest.
// Every other run is left as it is: a workflow that went on would request holds that pass while the node is down.

// holdRecheck is how soon a run with a waiting hold is due again, so that the next process finds it.
const holdRecheck = time.Second

// Drain starts no further steps, except those that send devices to rest. It lasts until Run's context ends.
func (e *Executor) Drain(ctx context.Context) {
	e.stopping.Store(true)
	e.markCleanShutdown(context.WithoutCancel(ctx))
}

// Devices returns the declaration of each agent of devices.
func (e *Executor) Devices() map[string]*setup.Devices {
	all := map[string]*setup.Devices{}
	for name := range e.agents {
		if devices := e.devicesOf(name); devices != nil {
			all[name] = devices
		}
	}
	return all
}

// isDrained reports whether a shutdown keeps the runs of an agent from taking steps.
func (e *Executor) isDrained(name string) bool { return e.stopping.Load() && e.devicesOf(name) == nil }

// postponesHold reports whether in is a hold that must wait for the next process.
func (e *Executor) postponesHold(c *claim, in *claimedInput) bool {
	return in != nil && in.Type == "hold" && e.stopping.Load() && e.devicesOf(c.agent) != nil
}

// nextInputBehindHold is nextInput for a run whose first input is a postponed hold. A release stays behind a hold of the same
// holder, which would otherwise apply after it. All senders without a run are one holder.
func nextInputBehindHold(ctx context.Context, tx *sqlite.Tx, c *claim) (*claimedInput, int64, error) {
	in := claimedInput{}
	err := tx.Get(ctx, `SELECT `+inputColumns+`
		FROM inbox i
		WHERE run = ?1 AND `+inbox.PendingSQL+` AND COALESCE(expires_us > ?2, 1) AND type <> 'hold'
			AND (type <> 'release' OR NOT EXISTS (
				SELECT 1 FROM inbox h
				WHERE h.run = ?1 AND h.consumed_branch IS NULL AND h.cancelled_branch IS NULL AND h.ended_us IS NULL
					AND h.type = 'hold' AND h.id < i.id AND h.attributes ->> '$.from.run' IS i.attributes ->> '$.from.run'
			))
		ORDER BY due_us, id LIMIT 1`,
		[]any{c.run, tx.SteadyUS}, in.dest()...)

	recheckUS := tx.SteadyUS + holdRecheck.Microseconds()
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return nil, recheckUS, nil
	case err != nil:
		return nil, 0, fmt.Errorf("find the input behind a hold: %w", err)
	case in.dueUS > tx.SteadyUS: // such as the timer that ends the current hold
		return nil, min(in.dueUS, recheckUS), nil
	}
	return &in, 0, nil
}

// withoutHoldCommands removes the messages of a device that does not want its rest, while the node stops. The next start
// sends the wanted value again. A call remains pending instead, because the run waits for its result.
func (e *Executor) withoutHoldCommands(c *claim, effects agent.Effects) agent.Effects {
	if !e.stopping.Load() {
		return effects
	}

	state := effects.State
	if state == nil {
		state = c.state
	}
	if devices := e.devicesOf(c.agent); devices != nil && !devices.WantsRest(state) {
		effects.Messages = nil
	}
	return effects
}
