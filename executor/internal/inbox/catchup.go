package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"postrider/executor/internal/runstate"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

const (
	// catchUpTimeout leaves time for a timer's step to start within the 10 s that docs/guarantees.md states.
	catchUpTimeout = 9500 * time.Millisecond
	catchUpPoll    = 20 * time.Millisecond
)

// ErrNotCaughtUp means that timers have stopped waiting for queued messages.
var ErrNotCaughtUp = errors.New("a broker has not sent its queue in time, or agents are still consuming it")

// A feed is a way in which queued messages reach a run. A set of feeds is their sum.
const (
	feedUplink uint32 = 1 << iota
	feedDevice
	feedForwarded // the commands of an agent that has a rule
)

// CatchUp makes the timers from before the node's start wait for the messages that the brokers have queued meanwhile.
// It is safe for concurrent use. A nil CatchUp delays nothing.
type CatchUp struct {
	store      *sqlite.Store
	relay      func(context.Context) (setup.Relay, error)
	node       string
	deadline   time.Time
	lastInput  int64             // the highest inbox.id at the start
	agentFeeds map[string]uint32 // the feeds of the agents that have rules
	ruleFeeds  uint32            // the union of agentFeeds
	topicFeed  uint32            // the feed of the waits for topics; 0: no workflow listens

	awaited atomic.Uint32 // the feeds that have not caught up; see release
	mu      sync.Mutex
	waiting map[int64]uint32 // the feeds for which each run waits
}

// NewCatchUp starts the wait. relay returns the relay's current report. The caller must call Run.
func NewCatchUp(
	ctx context.Context, store *sqlite.Store, node string, relay func(context.Context) (setup.Relay, error),
) (*CatchUp, error) {
	c := &CatchUp{
		store:      store,
		relay:      relay,
		node:       node,
		deadline:   time.Now().Add(catchUpTimeout),
		agentFeeds: map[string]uint32{},
		waiting:    map[int64]uint32{},
	}
	report, err := relay(ctx)
	if err != nil {
		return nil, err
	}
	if c.lastInput, err = c.newestInput(ctx); err != nil {
		return c, err
	}

	for _, r := range report.Rules {
		switch r.Kind {
		case setup.Public:
			c.agentFeeds[r.Agent] |= feedUplink
		case setup.Subscribe:
			c.agentFeeds[r.Agent] |= feedOf(report.Brokers[len(report.Brokers)-1])
		}
		if r.Run == ingress.ModeListen {
			c.topicFeed = feedOf(report.Brokers[len(report.Brokers)-1])
		}
		c.ruleFeeds |= c.agentFeeds[r.Agent]
	}
	if c.lastInput == 0 && c.topicFeed == 0 {
		return c, nil
	}

	c.awaited.Store(brokersBehind(report))
	for agent, feeds := range c.agentFeeds {
		c.awaited.Or(feedForwarded)
		if feeds == c.ruleFeeds { // otherwise its timers would depend on another broker
			c.agentFeeds[agent] |= feedForwarded
		}
	}
	return c, nil
}

func feedOf(b setup.Broker) uint32 {
	if b.Role == setup.Device {
		return feedDevice
	}
	return feedUplink
}

func brokersBehind(report setup.Relay) (feeds uint32) {
	for _, b := range report.Brokers {
		if !b.CaughtUp && b.Address != setup.BrokerOff {
			feeds |= feedOf(b)
		}
	}
	return feeds
}

func (c *CatchUp) newestInput(ctx context.Context) (row int64, err error) {
	if err := c.store.Get(ctx, "SELECT COALESCE(max(id), 0) FROM inbox", nil, &row); err != nil {
		return 0, fmt.Errorf("find the newest input: %w", err)
	}
	return row, nil
}

// Run releases the runs through write as their feeds catch up. It returns at the deadline at the latest, when they wake
// by themselves, and then reports ErrNotCaughtUp if any has waited until then.
func (c *CatchUp) Run(ctx context.Context, write WriteFunc) error {
	var lastQueued int64 // the highest inbox.id when the feeds of all rules had caught up
	var err error
	for c.awaited.Load() != 0 && time.Now().Before(c.deadline) {
		var behind uint32
		if behind, err = c.behind(ctx, &lastQueued); err == nil {
			err = c.release(ctx, write, behind)
		}
		if !retry.Sleep(ctx, catchUpPoll) {
			return nil
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	waiting, awaited := c.waiting, c.awaited.Swap(0)
	c.waiting = nil
	for _, feeds := range waiting {
		if feeds&awaited != 0 {
			return errors.Join(ErrNotCaughtUp, err)
		}
	}
	return nil
}

// behind returns the feeds that may still have queued messages.
func (c *CatchUp) behind(ctx context.Context, lastQueued *int64) (uint32, error) {
	report, err := c.relay(ctx)
	feeds := brokersBehind(report)
	if err != nil {
		return feeds | feedForwarded, err
	}
	if feeds&c.ruleFeeds != 0 || c.awaited.Load()&feedForwarded == 0 {
		return feeds | feedForwarded, nil
	}

	if *lastQueued == 0 {
		if *lastQueued, err = c.newestInput(ctx); err != nil {
			return 0, err
		}
	}
	for agent := range c.agentFeeds {
		var busy bool
		if err := c.store.Get(ctx, hasMessagesSQL, []any{agent, c.store.SteadyUS(), *lastQueued}, &busy); err != nil {
			return 0, fmt.Errorf("look for the queued messages of agent %s: %w", agent, err)
		}
		if busy {
			return feeds | feedForwarded, nil
		}
	}
	return feeds, nil
}

// hasMessagesSQL reports whether, at steady time ?2, agent ?1 is about to consume a message with a row up to ?3.
const hasMessagesSQL = `SELECT EXISTS (
	SELECT 1
	FROM (
		SELECT id FROM run INDEXED BY run_running WHERE status = 'running' AND agent = ?1
		UNION ALL
		SELECT id FROM run INDEXED BY run_wake WHERE status IN ('ready', 'waiting') AND agent = ?1 AND wake_us <= ?2
	) r
	CROSS JOIN inbox i INDEXED BY inbox_pending
	WHERE i.run = r.id AND i.due_us <= ?2 AND i.id <= ?3 AND ` + PendingSQL + ` AND ` + messageSQL + `
)`

// release ends the wait for all feeds except those that are behind. A run starts to wait inside a write transaction, so
// the transaction that wakes it comes after the one that has put it to sleep.
func (c *CatchUp) release(ctx context.Context, write WriteFunc, behind uint32) error {
	var runs []int64
	c.mu.Lock()
	before := c.awaited.And(behind)
	for run, feeds := range c.waiting {
		if feeds&before&behind == 0 {
			runs = append(runs, run)
			delete(c.waiting, run)
		}
	}
	c.mu.Unlock()
	if len(runs) == 0 {
		return nil
	}

	return write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, run := range runs {
			if err := wakeForFirstInput(ctx, tx, run); err != nil {
				return err
			}
		}
		return nil
	})
}

// wakeForFirstInput wakes a run as of its first due time, so that the scheduler starts overdue runs in that order.
func wakeForFirstInput(ctx context.Context, tx *sqlite.Tx, run int64) error {
	var dueUS sql.NullInt64
	err := tx.Get(ctx, "SELECT min(i.due_us) FROM inbox i WHERE i.run = ? AND "+PendingSQL, []any{run}, &dueUS)
	if err != nil {
		return err
	}
	if !dueUS.Valid {
		return nil
	}
	return runstate.Wake(ctx, tx, run, dueUS.Int64)
}

// Forwards reports whether the commands of an agent may be passing on queued messages.
func (c *CatchUp) Forwards(agent string) bool {
	return c != nil && c.awaited.Load()&feedForwarded != 0 && c.agentFeeds[agent] != 0
}

// AwaitTopics returns when a step may commit a wait for a topic. Earlier, an old message from the broker's queue could
// satisfy the wait, and a device's answer could precede the subscription.
func (c *CatchUp) AwaitTopics(ctx context.Context) error {
	if c == nil {
		return nil
	}

	for c.awaited.Load()&c.topicFeed != 0 && time.Now().Before(c.deadline) {
		if !retry.Sleep(ctx, catchUpPoll) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// Delay returns the longest time for which the input that a run is about to claim must wait, or 0.
func (c *CatchUp) Delay(ctx context.Context, tx *sqlite.Tx, run, row int64) (time.Duration, error) {
	if !c.MayDelay(row) {
		return 0, nil
	}
	feeds, err := c.feedsOfTimer(ctx, tx, run, row)
	if err != nil {
		return 0, fmt.Errorf("check whether input %d waits for queued messages: %w", row, err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if feeds&c.awaited.Load() == 0 {
		delete(c.waiting, run)
		return 0, nil
	}
	c.waiting[run] = feeds
	return max(0, time.Until(c.deadline)), nil
}

// MayDelay reports whether Delay could be positive for an inbox row. c may be nil.
func (c *CatchUp) MayDelay(row int64) bool {
	return c != nil && row <= c.lastInput && c.awaited.Load() != 0
}

// feedsOfTimer returns the feeds that may have a message which would stop a timer, and 0 for any other input. Nothing
// declares who gets commands, so for an agent without rules that follows from what the run has done.
func (c *CatchUp) feedsOfTimer(ctx context.Context, tx *sqlite.Tx, run, row int64) (feeds uint32, err error) {
	var agent string
	var branch, step int64
	var delayed, sentAway bool
	err = tx.Get(ctx, `SELECT i.agent, `+delayedSQL+`, COALESCE(i.created_branch, 0), COALESCE(i.created_step, 0),
			EXISTS (SELECT 1 FROM command_order WHERE tenant = i.tenant AND from_run = i.run_name)
		FROM inbox i
		WHERE i.id = ?`,
		[]any{row}, &agent, &delayed, &branch, &step, &sentAway)
	if err != nil {
		return 0, err
	}
	if !delayed {
		return 0, nil
	}

	feeds, err = c.feedOfStep(ctx, tx, branch, step)
	if err != nil {
		return feeds | c.agentFeeds[agent], err
	}
	if ruleFeeds := c.agentFeeds[agent]; ruleFeeds != 0 {
		return feeds | ruleFeeds, nil
	}
	if sentAway {
		feeds |= feedUplink
	}
	types, _, err := AwaitedTypes(ctx, tx, run)
	if len(types) > 0 {
		feeds |= feedForwarded
	}
	return feeds, err
}

var stepAttributesSQL = `SELECT COALESCE((SELECT attributes FROM inbox WHERE id = c.input), '')
	FROM ` + chain.Steps.At("?1", "?2")

// feedOfStep returns the feed that has brought the input of a step, if that was a command.
func (c *CatchUp) feedOfStep(ctx context.Context, tx *sqlite.Tx, branch, step int64) (uint32, error) {
	var stored string
	err := tx.Get(ctx, stepAttributesSQL, []any{branch, step}, &stored)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, err
	}

	switch attributes, _ := ingress.ParseAttributes(stored); { // invalid attributes name no sender
	case attributes.From == nil:
	case attributes.From.Node != c.node:
		return feedUplink, nil
	case c.agentFeeds[attributes.From.Agent] != 0:
		return feedForwarded, nil
	}
	return 0, nil
}
