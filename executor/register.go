package executor

import (
	"context"
	"fmt"

	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
	"postrider/internal/trait"
)

// Register records the executor's agents, routes and limits in the database, so that Submit accepts inputs for them.
// Run does this too; call Register only to submit inputs before Run.
func (e *Executor) Register(ctx context.Context) error {
	if err := e.forkCopy(ctx); err != nil {
		return err
	}
	return e.store.Write(ctx, e.register)
}

// register stores the hosted agents, routes and limits for every process that accepts inputs. It also reschedules the
// runs and inputs that were waiting for an agent or route.
func (e *Executor) register(ctx context.Context, tx *sqlite.Tx) error {
	if err := e.registerLimits(ctx, tx); err != nil {
		return err
	}
	if err := e.registerAgents(ctx, tx); err != nil {
		return err
	}
	if err := e.registerConcurrency(ctx, tx); err != nil {
		return err
	}

	if err := e.registerRoutes(ctx, tx); err != nil {
		return err
	}
	if err := e.ticker.Register(ctx, tx); err != nil {
		return err
	}
	if err := e.restartDevices(ctx, tx); err != nil {
		return err
	}

	if err := wakeUnhosted(ctx, tx); err != nil {
		return err
	}
	return e.endRestoredHolds(ctx, tx)
}

func (e *Executor) registerLimits(ctx context.Context, tx *sqlite.Tx) error {
	_, _, err := tx.Exec(ctx, `UPDATE meta SET
			max_record = ?,
			min_free = ?,
			max_wal = ?,
			max_backlog = ?,
			max_tenant_backlog = ?,
			keep_shipped_us = ?,
			keep_steps = ?,
			keep_for_us = ?,
			keep_finished_us = ?,
			keep_idle_us = ?
		WHERE id = 1`,
		e.o.MaxRecord, e.o.Limits.MinFree, e.o.Limits.MaxWAL, e.o.Limits.MaxBacklog, e.o.Limits.MaxTenantBacklog,
		e.o.KeepShipped.Microseconds(), e.o.KeepSteps, e.o.KeepFor.Microseconds(), e.o.KeepFinished.Microseconds(),
		e.o.KeepIdle.Microseconds())
	if err != nil {
		return fmt.Errorf("register limits: %w", err)
	}
	return nil
}

func (e *Executor) registerAgents(ctx context.Context, tx *sqlite.Tx) error {
	if _, _, err := tx.Exec(ctx, "UPDATE agent SET hosted = 0"); err != nil {
		return fmt.Errorf("register agents: %w", err)
	}

	for name, a := range e.agents {
		_, _, err := tx.Exec(ctx, `INSERT INTO agent (name, kind, hosted, first_us, last_us)
			VALUES (?1, ?2, 1, ?3, ?3)
			ON CONFLICT (name) DO UPDATE SET kind = ?2, hosted = 1, last_us = ?3`,
			name, trait.Of(a).Kind, tx.NowUS)
		if err != nil {
			return fmt.Errorf("register agent %s: %w", name, err)
		}
	}

	return nil
}

func (e *Executor) registerRoutes(ctx context.Context, tx *sqlite.Tx) error {
	if _, _, err := tx.Exec(ctx, "DELETE FROM route"); err != nil {
		return fmt.Errorf("register routes: %w", err)
	}

	for name, r := range e.o.Routes {
		_, _, err := tx.Exec(ctx, "INSERT INTO route (agent, node, best_effort) VALUES (?, ?, ?)",
			name, r.Node, r.BestEffort)
		if err != nil {
			return fmt.Errorf("register route of agent %s: %w", name, err)
		}
	}
	return nil
}

// wakeUnhosted reschedules the runs and inputs that were waiting for an agent or route.
func wakeUnhosted(ctx context.Context, tx *sqlite.Tx) error {
	if err := runstate.Rehost(ctx, tx); err != nil {
		return err
	}
	return inputstate.WakeUnassigned(ctx, tx)
}
