package ticker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

const connectBatch = 64 // runs per transaction

// Connector stores the inputs that Connects ask for. It learns of connections from the relay's report in the database,
// so the relay may be another process. It stores no position, because every start gives all runs an input.
//
// Only the connection for inputs counts, once it has its subscriptions. A broker may end the other connection because of
// a message, and a handler that then published the message again would never stop.
//
// It is not safe for concurrent use.
type Connector struct {
	store    *sqlite.Store
	write    inbox.WriteFunc
	log      *slog.Logger
	throttle retry.Throttle
	connects []ingress.Connect

	created time.Time
	wait    time.Duration
	// deadline ends the wait for the first connection. The first round sets it, because a node starts its apps before
	// its relay.
	deadline     time.Time
	started      bool      // the input for the start is pending or stored
	subscribedUS int64     // identifies the last connection that was seen
	readAt       time.Time // when the relay's report was last read
	unread       bool      // a round has been left out since readAt

	pending, deferred []recipient // the recipients of this round, and those of the next
}

type recipient struct {
	tenant, run, agent string
	declared           string // the run's name in its Connect; "" for "*", which creates no run
}

// NewConnector returns a Connector that stores inputs through write. The input for the start waits at most wait for the
// outcome of the first connection, so that one input serves for both.
func NewConnector(
	store *sqlite.Store, write inbox.WriteFunc, connects []ingress.Connect, wait time.Duration, log *slog.Logger,
) *Connector {
	return &Connector{store: store, write: write, log: log, connects: connects, created: time.Now(), wait: wait}
}

// Waiting reports whether an input is still to be stored.
func (c *Connector) Waiting() bool {
	return len(c.connects) > 0 && !c.started || c.unread || len(c.pending)+len(c.deferred) > 0
}

// StoreBatch stores some of the inputs that are pending, and reports whether more are ready.
func (c *Connector) StoreBatch(ctx context.Context) (more bool, err error) {
	if len(c.connects) == 0 {
		return false, nil
	}
	if len(c.pending) == 0 {
		if err := c.startRound(ctx); err != nil {
			return false, err
		}
		if len(c.pending) == 0 {
			return false, nil
		}
	}
	if refused, err := c.refuses(ctx, ""); refused {
		return false, err
	}

	batch := c.pending[:min(len(c.pending), connectBatch)]
	ready, later, err := c.classify(ctx, batch)
	if err == nil && len(ready) > 0 {
		err = c.write(ctx, func(ctx context.Context, tx *sqlite.Tx) error { return storeConnected(ctx, tx, ready) })
	}
	if err != nil {
		later = batch
	}

	c.pending = c.pending[len(batch):]
	c.deferred = append(c.deferred, later...)
	return len(c.pending) > 0, err
}

// readGap is the shortest time between two rounds, for each 100 Connects. Every commit starts a round, and the report
// that it reads has a rule for each device, so otherwise the cost of a message would grow with the devices.
const readGap = 5 * time.Millisecond

// startRound selects all recipients at the start and after a new connection, and otherwise the deferred ones.
func (c *Connector) startRound(ctx context.Context) error {
	c.unread = time.Since(c.readAt) < time.Duration(len(c.connects)/100)*readGap
	if c.unread {
		return nil
	}
	c.readAt = time.Now()

	b, err := setup.ReadDevicesBroker(ctx, c.store)
	if err != nil {
		return err
	}

	if c.deadline.IsZero() {
		c.deadline = time.Now().Add(c.wait)
	}

	due := b.Receiving && b.SubscribedUS != c.subscribedUS
	if !c.started { // the report may be that of an earlier process
		due = max(b.SubscribedUS, b.ErrorUS) >= c.created.UnixMicro() || !time.Now().Before(c.deadline)
	}
	if due {
		all, err := c.recipients(ctx)
		if err != nil {
			return err
		}
		c.deferred = all
		c.started = true
		c.subscribedUS = b.SubscribedUS
	}

	c.pending = c.deferred
	c.deferred = nil
	return nil
}

// recipients lists the runs of all Connects, each once.
func (c *Connector) recipients(ctx context.Context) (all []recipient, err error) {
	listed := map[[2]string]bool{}
	for _, to := range c.connects {
		runs := []recipient{{record.DefaultTenant, record.ResolveRun(to.Run), to.Agent, to.Run}}
		if to.Run == "*" {
			runs, err = sqlite.All(ctx, c.store, "list the runs of agent "+to.Agent,
				"SELECT tenant, name, agent FROM run WHERE agent = ? AND status NOT IN ('done', 'failed') ORDER BY id",
				[]any{to.Agent}, func(r *recipient) []any { return []any{&r.tenant, &r.run, &r.agent} })
			if err != nil {
				return nil, err
			}
		}

		for _, r := range runs {
			if key := [2]string{r.tenant, r.run}; !listed[key] {
				listed[key], all = true, append(all, r)
			}
		}
	}
	return all, nil
}

// classify returns the recipients that can get their input now, and those that must wait. The others need none.
func (c *Connector) classify(ctx context.Context, batch []recipient) (ready, later []recipient, err error) {
	refused := map[string]bool{}
	for _, r := range batch {
		if _, known := refused[r.tenant]; !known {
			if refused[r.tenant], err = c.refuses(ctx, r.tenant); err != nil {
				return nil, nil, err
			}
		}

		var agent, status string
		var pending, claimed int64
		err := c.store.Get(ctx, `SELECT
				COALESCE(r.agent, ?3),
				COALESCE(r.status, ''),
				COALESCE((
					SELECT i.id FROM inbox i
					WHERE i.run IS r.id AND i.tenant = ?1 AND i.run_name = ?2 AND i.type = ?4 AND i.source = ?5
						AND `+inbox.PendingSQL+`
				), 0),
				COALESCE(r.claim_input, 0)
			FROM (SELECT 1)
			LEFT JOIN run r ON r.tenant = ?1 AND r.name = ?2`,
			[]any{r.tenant, r.run, r.agent, inbox.TypeConnected, inbox.SourceConnect},
			&agent, &status, &pending, &claimed)
		if err != nil {
			return nil, nil, fmt.Errorf("look for the connect input of run %s: %w", r.run, err)
		}

		ended := status == "done" || status == "failed"
		inStep := pending == claimed && status == "running"
		switch {
		case agent != r.agent || ended:
			if r.declared != "" && c.throttle.Allow("run "+r.run) {
				c.log.Warn("a run gets no connect input, because it has ended or belongs to another agent",
					"run", r.run, "agent", r.agent)
			}
		case status == "" && r.declared == "": // removed since it was listed
		case pending != 0 && !inStep: // its step will follow the connection
		case pending != 0 || refused[r.tenant]:
			later = append(later, r)
		default:
			ready = append(ready, r)
		}
	}
	return ready, later, nil
}

// refuses reports whether no input can be stored now for a tenant, or for any if that is empty.
func (c *Connector) refuses(ctx context.Context, tenant string) (bool, error) {
	err := inbox.OwnIntake(ctx, c.store, tenant)
	if !errors.Is(err, inbox.ErrRefused) {
		return err != nil, err
	}

	if c.throttle.Allow("refused") {
		c.log.Warn("connect inputs are waiting", "err", err)
	}
	return true, nil
}

func storeConnected(ctx context.Context, tx *sqlite.Tx, list []recipient) error {
	for _, r := range list {
		if err := inbox.Connect(ctx, tx, r.tenant, r.agent, r.run, r.declared); err != nil {
			return err
		}
	}
	return nil
}
