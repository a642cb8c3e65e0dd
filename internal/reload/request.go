// Package reload carries an operator's request to reload the agents to the running node, and the outcome back. It owns
// table reload. Like every operator action, the request passes through the database, so it needs no listener.
//
//	Request inserts a row ──► Serve reloads, and stores the outcome with an audit entry ──► Request deletes the row
package reload

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"postrider/internal/operator"
	"postrider/internal/sqlite"
)

const pollInterval = 200 * time.Millisecond

// Outcome is the result of a reload.
type Outcome struct {
	Agents []AgentOutcome `json:"agents"` // sorted by name
	Apps   []AppOutcome   `json:"apps,omitempty"`
}

// AppOutcome is the result for one app. Its agents have the same status.
type AppOutcome struct {
	App          string `json:"app"`
	Status       Status `json:"status"`
	Version      string `json:"version,omitempty"`       // only with Reloaded: the new code's, if it declares one
	Error        string `json:"error,omitempty"`         // only with Failed
	Refused      bool   `json:"refused,omitempty"`       // only with Failed: force would override the error
	NeedsRestart string `json:"needs_restart,omitempty"` // the changes that were not applied
}

// AgentOutcome is the result for one agent.
type AgentOutcome struct {
	Agent  string `json:"agent"`
	Status Status `json:"status"`
	Error  string `json:"error,omitempty"` // only with Failed
}

// Status says what a reload has done to an agent.
type Status string

// The values of Status.
const (
	Reloaded Status = "reloaded"
	Skipped  Status = "skipped" // the node loads no file for an agent of this kind
	Failed   Status = "failed"  // the agent is unchanged
)

// Request asks the node to reload, and waits for the outcome for at most timeout, or for as long as the node extends
// that. It calls check while it waits, and gives up if that fails. A request that the node has not begun by then is withdrawn.
func Request(
	ctx context.Context, store *sqlite.Store, reason string, force bool, timeout time.Duration, check func() error,
) (Outcome, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	expiry := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer expiry.Stop()

	poller := store.Poller(pollInterval)
	id, err := insert(ctx, store, reason, force, timeout)
	if err != nil {
		return Outcome{}, cmp.Or(context.Cause(ctx), err)
	}
	defer remove(ctx, store, id)

	for poller.Wait(ctx, nil, time.Second) {
		stopped := check() // before the read, because the node may answer and then stop
		outcome, left, err := read(ctx, store, id)
		switch {
		case outcome != nil:
			return *outcome, nil
		case ctx.Err() != nil:
		case err != nil, stopped != nil:
			return Outcome{}, errors.Join(err, stopped)
		default:
			expiry.Reset(left)
		}
	}
	return Outcome{}, fmt.Errorf("wait for the node to reload: %w", context.Cause(ctx))
}

// insert stores a request, and deletes those that killed commands have left behind.
func insert(
	ctx context.Context, store *sqlite.Store, reason string, force bool, timeout time.Duration,
) (id int64, err error) {
	name := operator.Name(ctx) // a unit's context is not the caller's
	err = store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		if _, _, err = tx.Exec(ctx, "DELETE FROM reload WHERE expires_us < ?", tx.SteadyUS); err != nil {
			return err
		}

		_, id, err = tx.Exec(ctx, "INSERT INTO reload (reason, operator, forced, expires_us) VALUES (?, ?, ?, ?)",
			reason, sqlite.NullIfZero(name), force, tx.SteadyUS+timeout.Microseconds())
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("request a reload: %w", err)
	}
	return id, nil
}

// read returns a request's outcome, or else the time until it expires.
func read(ctx context.Context, store *sqlite.Store, id int64) (outcome *Outcome, left time.Duration, err error) {
	var text []byte
	var expiresUS int64
	err = store.Get(ctx, "SELECT COALESCE(outcome, 'null'), expires_us FROM reload WHERE id = ?", []any{id}, &text, &expiresUS)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, 0, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &outcome)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read the outcome of the reload: %w", err)
	}
	return outcome, time.Duration(expiresUS-store.SteadyUS()) * time.Microsecond, nil
}

// remove deletes a request. If that fails, the request expires.
func remove(ctx context.Context, store *sqlite.Store, id int64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()

	_ = store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "DELETE FROM reload WHERE id = ?", id)
		return err
	})
}
