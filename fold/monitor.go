package fold

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/record/control"
	"postrider/internal/retry"
)

// The monitor counts time in ticks of SubscriberOptions.CheckEvery, and only while the fold is subscribed. An outage or
// a suspended process therefore never counts against a node.
const (
	checkInterval = 4 // ticks between checks of the database

	// maxSleep is the number of ticks for which an idle monitor sleeps at most, because other processes can change the
	// database.
	maxSleep = 60

	// busyFactor is how much longer a wait may last while the awaited message may be queued behind others.
	busyFactor = 15

	// backlogAge is the age of an arriving event which shows that the fold is catching up. The time for which its node
	// may have held it is added.
	backlogAge = 30 * time.Second
)

// overdueTicks measures how long a message has been overdue, in units of 1/busyFactor ticks.
type overdueTicks int

func (w *overdueTicks) tick(busy bool) {
	if busy {
		*w++
	} else {
		*w += busyFactor
	}
}

func (w overdueTicks) reached(ticks int) bool { return int(w) >= ticks*busyFactor }

// activity is what the fold has stored recently.
type activity struct {
	catchingUp bool
	events     map[nodeTenant]bool
	resent     map[string]bool // the nodes that have resent a new event or reported a hole
}

func newActivity() *activity {
	return &activity{events: map[nodeTenant]bool{}, resent: map[string]bool{}}
}

// monitor finds out whether the fold lacks events, and tells the nodes how far it has them. Its findings degrade
// Health, and are stored in table alarm for Verify.
type monitor struct {
	s        *Subscriber
	throttle retry.Throttle
	wake     retry.Wake
	trouble  atomic.Pointer[string]

	// The fields up to mu belong to the goroutine that calls connected, and then tick.
	ticks     int
	checkedAt int // the tick of the last check
	open      completeness

	mu     sync.Mutex
	poller poller

	// seen is the activity since the last check, and before is that between the last two checks. Together they cover at
	// least one whole interval.
	seen, before *activity

	failed []int64 // runs whose resends keep failing, since the last tick
	// moved holds the partitions whose heads have arrived since the last check.
	moved map[nodeTenantPart]bool
	quiet int // ticks since the last batch
}

// connected prepares for a new connection, and restores the findings of the previous one. It writes only a changed
// scope.
func (m *monitor) connected(ctx context.Context) error {
	if err := m.s.fold.storeScope(ctx, m.open.scope); err != nil {
		return err
	}
	stored, err := m.read(ctx)
	if err != nil {
		return err
	}

	m.mu.Lock()
	m.poller.connected(stored)
	m.seen = newActivity()
	m.before = newActivity()
	m.quiet = 0
	m.mu.Unlock()

	m.ticks, m.checkedAt = 0, 0
	m.report(stored)
	return nil
}

// observe notes a batch that was stored.
func (m *monitor) observe(arrived []Arrived, result Result) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.quiet = 0
	m.wake.Signal()

	old := time.Now().Add(-backlogAge).UnixMicro()
	m.seen.catchingUp = m.seen.catchingUp || len(arrived) >= maxBatch

	for i := range arrived {
		switch a, t := &arrived[i], arrived[i].control; {
		case a.Err != nil:
		case t == nil:
			src := nodeTenant{a.Record.Node, a.Record.Key.Tenant}
			m.seen.events[src] = true
			m.poller.heard(src, a.Record.DB, a.Record.Epoch)
			storedOld := result.Stored > 0 && a.Record.Recorded < old
			if storedOld && !m.seen.catchingUp {
				state, _ := m.s.presence.get(src.node)
				m.seen.catchingUp = a.Record.Recorded < old-state.Hold().Microseconds()
			}
			if result.Stored > 0 && a.resent {
				m.seen.resent[src.node] = true
				m.poller.resent(src)
			}
		case t.birth != nil:
			m.poller.state(*t.birth)
		case t.heads != nil:
			m.poller.heads(t.topic.Tenant, t.heads)
			if !t.heads.Probe {
				m.moved[nodeTenantPart{nodeTenant{t.heads.Node, t.topic.Tenant}, t.topic.Part}] = true
			}
		case t.hole != nil:
			m.seen.resent[t.topic.Node] = true
		case a.deletesState():
			m.poller.stateDeleted(t.topic.Node)
		}
	}
}

// repairFailed ends the wait for a run's missing events, so that the next check reports them.
func (m *monitor) repairFailed(run int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failed = append(m.failed, run)
}

// run ticks until ctx ends, and sleeps through the ticks in which nothing can happen. A failed tick is logged, and
// degrades Health until a check succeeds.
func (m *monitor) run(ctx context.Context, publish func(topic string, payload []byte) error) {
	ticker := time.NewTicker(m.s.stepInterval())
	defer ticker.Stop()

	stepsPerTick := int(m.s.o.CheckEvery / m.s.stepInterval())
	for step := 1; ; step++ {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}

		if step%stepsPerTick != 0 {
			m.poll(publish, nil)
			continue
		}
		if err := m.tick(ctx, publish); err != nil && ctx.Err() == nil {
			reason, _, _ := strings.Cut(err.Error(), "\n") // omit the stack trace of a panic
			m.trouble.Store(new("cannot check for missing events: " + reason))
			if m.throttle.Allow("check") {
				m.s.log.Warn("cannot check for missing events; will retry", "err", err)
			}
		}

		if idle := m.idleTicks(); idle > 0 && stepsPerTick == 1 {
			ticker.Stop()
			m.skip(m.wake.WaitTicks(ctx, m.s.o.CheckEvery, idle))
			ticker.Reset(m.s.stepInterval())
		}
	}
}

// stepInterval returns the duration of one step of the poller.
func (s *Subscriber) stepInterval() time.Duration { return min(s.o.CheckEvery, s.tickInterval()) }

// idleTicks returns the number of following ticks that have nothing to do unless a message arrives.
func (m *monitor) idleTicks() int {
	m.mu.Lock()
	defer m.mu.Unlock()

	// Two checks empty seen and before.
	settled := m.quiet >= 2*checkInterval && len(m.open.runs) == 0
	if !settled || m.health() != "" {
		return 0
	}
	return m.poller.idleTicks(m.checkedAt + maxSleep - m.ticks - 1)
}

// skip counts idle ticks.
func (m *monitor) skip(ticks int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ticks += ticks
	m.poller.now += ticks
	m.poller.step += ticks
}

func (m *monitor) tick(ctx context.Context, publish func(topic string, payload []byte) error) (err error) {
	defer retry.Recover(&err)

	m.ticks++
	checking := m.ticks-m.checkedAt >= checkInterval
	m.poll(publish, m.advance(checking))
	if !checking {
		return nil
	}

	m.checkedAt = m.ticks
	return m.check(ctx)
}

// advance counts one tick, and returns the recent activity.
func (m *monitor) advance(checking bool) *activity {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.quiet++

	recent := newActivity()
	for _, a := range [...]*activity{m.before, m.seen} {
		recent.catchingUp = recent.catchingUp || a.catchingUp
		maps.Copy(recent.events, a.events)
		maps.Copy(recent.resent, a.resent)
	}

	if checking {
		m.before = m.seen
		m.seen = newActivity()
	}

	m.open.tick(recent, m.failed)
	m.failed = nil
	return recent
}

// poll advances the poller by one step, and sends the polls that are due. Publishing blocks at the connection's rate
// limit. The steps then take longer, and so do the round and all of the monitor's waits.
func (m *monitor) poll(publish func(topic string, payload []byte) error, recent *activity) {
	due, round := m.duePolls(recent)
	for i := range due {
		if (syncSender{m.s, publish}).poll(&due[i], round) != nil {
			return // the connection is ending
		}
	}
}

// duePolls also returns the time between two polls of a source.
func (m *monitor) duePolls(recent *activity) (due []poll, round time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()

	due = m.poller.advance(recent, func(src nodeTenant, db string, epoch int64) control.Confirmed {
		return m.open.confirmed(src, db, epoch, m.s.o.Partitions)
	})

	round = m.s.o.AskEvery
	if rate := m.s.o.Broker.Limits.Rate; rate > 0 {
		round = max(round, time.Duration(m.poller.sources)*time.Second/time.Duration(rate))
	}
	return due, round
}

// read updates the open runs, the cursors and the retired nodes, and returns the stored alarms.
func (m *monitor) read(ctx context.Context) (stored alarmTable, err error) {
	m.mu.Lock()
	moved := m.moved // these heads were committed before the snapshot begins
	m.moved = map[nodeTenantPart]bool{}
	m.mu.Unlock()

	var retired map[string]bool
	err = m.s.fold.snapshot(ctx, func(tx *sql.Tx) error {
		if stored, err = readAlarms(ctx, tx); err != nil {
			return fmt.Errorf("read alarms: %w", err)
		}
		if retired, err = readRetired(ctx, tx); err != nil {
			return err
		}
		return m.open.check(ctx, tx, stored, moved)
	})

	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		maps.Copy(m.moved, moved)
		return nil, err
	}

	m.poller.retired = retired
	return stored, nil
}

// check brings table alarm, Health and the metrics up to date.
func (m *monitor) check(ctx context.Context) error {
	stored, err := m.read(ctx)
	if err != nil {
		return err
	}

	alarms := alarmTable{}
	for _, r := range m.open.runs {
		if r.overdue && !m.isRetired(r.node) {
			alarms[alarmKey{r.nodeTenant, missingAlarm}] = alarmRow{}
		}
	}

	m.mu.Lock()
	for src, shipSeq := range m.poller.silent {
		key := alarmKey{src, silentAlarm}
		alarms[key] = alarmRow{shipSeq, stored[key].accepted && stored[key].shipSeq == shipSeq}
	}
	m.mu.Unlock()

	if err := m.s.fold.storeAlarms(ctx, stored, alarms); err != nil {
		return fmt.Errorf("store alarms: %w", err)
	}
	m.report(alarms)
	return nil
}

// report publishes the findings in Health, the metrics and the log.
func (m *monitor) report(alarms alarmTable) {
	silent, incomplete := nodeCounts{}, nodeCounts{}
	for _, s := range alarms.silent() {
		silent[s.Node] = 1
	}
	cause := "resends arrive, but the link or the fold is too slow for the backlog"
	for _, r := range m.open.runs {
		if !r.overdue || m.isRetired(r.node) {
			continue
		}
		incomplete[r.node]++
		if r.failed || !r.resending {
			cause = "the node is offline, or the broker drops the resends"
		}
	}

	for _, counts := range []nodeCounts{silent, m.open.undelivered, m.open.lost} {
		maps.DeleteFunc(counts, func(node string, _ int) bool { return m.isRetired(node) })
	}

	var problems []string
	if len(silent) > 0 {
		problems = append(problems, fmt.Sprintf("no answer to probes from %s: %s", silent, SilentCause))
	}
	if len(incomplete) > 0 {
		problems = append(problems, fmt.Sprintf(
			"events stay missing from %s (runs: %d): %s", incomplete, incomplete.total(), cause))
	}
	if marked := m.open.undelivered; len(marked) > 0 {
		problems = append(problems, fmt.Sprintf(
			"the broker does not deliver some events of %s (marks: %d): "+
				"check its size limit, then start the fold with --retry-marks", marked, marked.total()))
	}

	lost := m.open.lost
	if len(lost) > 0 {
		problems = append(problems, fmt.Sprintf(
			"events of %s are permanently lost (ranges: %d): they were deleted there before they arrived; "+
				"list them with postrider fold verify, then run postrider fold accept NODE", lost, lost.total()))
	}

	metrics := m.s.fold.metrics
	metrics.lostRanges.Set(float64(lost.total()))
	metrics.silentNodes.Set(float64(len(silent)))
	metrics.incompleteRuns.Set(float64(incomplete.total()))
	metrics.undelivered.Set(float64(m.open.undelivered.total()))

	trouble := strings.Join(problems, "; ")
	previous := m.trouble.Swap(&trouble)
	hadTrouble := previous != nil && *previous != ""
	switch {
	case trouble != "" && m.throttle.Allow("trouble"):
		m.s.log.Warn("the fold may lack events; postrider fold verify lists the details", "err", trouble)
	case trouble == "" && hadTrouble:
		m.s.log.Info("the fold no longer lacks events")
	}
}

// isRetired reports whether the last check found a node retired.
func (m *monitor) isRetired(node string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.poller.retired[node]
}

// health returns why the fold may lack events, or "".
func (m *monitor) health() string {
	if trouble := m.trouble.Load(); trouble != nil {
		return *trouble
	}
	return ""
}
