package fold

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
)

// The monitor counts time in ticks of SubscriberOptions.CheckEvery, and only while the fold is subscribed. An outage or
// a suspended process therefore never counts against a node.
const (
	checkInterval = 4 // ticks between checks of the database

	// repeatInterval is the number of ticks between repetitions of the confirmations that a node may have missed. They
	// are sent at QoS 0.
	repeatInterval    = 60
	repeatAllInterval = 60 * repeatInterval // ticks between repetitions of all confirmations

	// busyFactor is how much longer a wait may last while the awaited message may be queued behind others.
	busyFactor = 15

	// backlogAge is the age of an arriving event which shows that the fold is catching up.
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
	resent     map[string]bool // by node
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
	// onlyLost is set while the only trouble is lost events, which no request can bring back.
	onlyLost atomic.Bool
	// recovered is set when a silent node answers again. The requester clears it and requests heads.
	recovered atomic.Bool

	// The fields up to mu belong to the goroutine that calls connected, and then tick.
	ticks    int
	open     completeness
	sent     map[nodeTenant]control.Confirmed
	connects int64 // presenceTable.connects at the last repetition

	mu     sync.Mutex
	prober prober
	seen   *activity // since the last check
	before *activity // between the two checks before
	failed []int64   // runs whose resends keep failing, since the last tick
	// reported holds the sources that have sent heads since the last repetition. A node that lacks a confirmation sends
	// them at every check.
	reported map[nodeTenant]bool
	quiet    int // ticks since the last batch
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
	m.prober.connected(stored)
	m.seen, m.before = newActivity(), newActivity()
	m.reported = map[nodeTenant]bool{}
	m.quiet = 0
	m.mu.Unlock()

	m.ticks = 0
	m.sent = nil
	m.connects = -1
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
			m.seen.events[nodeTenant{a.Record.Node, a.Record.Key.Tenant}] = true
			if result.Stored > 0 {
				m.seen.catchingUp = m.seen.catchingUp || a.Record.Recorded < old
				m.seen.resent[a.Record.Node] = m.seen.resent[a.Record.Node] || a.resent
			}
		case t.birth != nil:
			m.prober.state(*t.birth)
		case t.heads != nil:
			if !t.heads.Probe {
				m.reported[nodeTenant{t.heads.Node, t.topic.Tenant}] = true
			}
			if m.prober.heads(t.topic.Tenant, t.heads) {
				m.recovered.Store(true)
			}
		case t.hole != nil:
			m.seen.resent[t.topic.Node] = true
		case t.topic.Kind == record.NodeStateTopic && t.topic.Node != "" && len(a.Payload) == 0:
			m.prober.stateDeleted(t.topic.Node)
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
	ticker := time.NewTicker(m.s.o.CheckEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}

		if err := m.tick(ctx, publish); err != nil && ctx.Err() == nil {
			reason, _, _ := strings.Cut(err.Error(), "\n") // omit the stack trace of a panic
			m.onlyLost.Store(false)
			m.trouble.Store(new("cannot check for missing events: " + reason))
			if m.throttle.Allow("check") {
				m.s.log.Warn("cannot check for missing events; will retry", "err", err)
			}
		}

		if idle := m.idleTicks(); idle > 0 {
			ticker.Stop()
			m.skip(m.wake.WaitTicks(ctx, m.s.o.CheckEvery, idle))
			ticker.Reset(m.s.o.CheckEvery)
		}
	}
}

// idleTicks returns the number of following ticks that have nothing to do unless a message arrives. The database is
// still checked at each repetition, because other processes can change it.
func (m *monitor) idleTicks() int {
	m.mu.Lock()
	defer m.mu.Unlock()

	// Two checks empty seen and before.
	if m.quiet < 2*checkInterval || len(m.open.runs) > 0 || m.sent == nil || m.health() != "" {
		return 0
	}
	return m.prober.idleTicks(repeatInterval - m.ticks%repeatInterval - 1)
}

// skip counts idle ticks.
func (m *monitor) skip(ticks int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ticks += ticks
	m.prober.now += ticks
}

func (m *monitor) tick(ctx context.Context, publish func(topic string, payload []byte) error) (err error) {
	defer retry.Recover(&err)

	m.ticks++
	statuses := map[string]*control.Sync{}
	for tenant, nodes := range m.advance() {
		statuses[tenant] = &control.Sync{Probe: nodes}
	}

	if m.ticks%checkInterval == 0 {
		if err = m.check(ctx); err == nil {
			m.addConfirmations(statuses)
		}
	}

	part := m.s.o.Partitions[0]
	for tenant, status := range statuses {
		status.Fold, status.Topics = m.s.fold.name, m.s.readsTopics()
		for _, message := range status.SplitStatus(tenant, part) {
			if publish(m.s.o.Topics.Sync(tenant, part), message.Append(nil)) != nil {
				m.sent = nil // the connection is ending or overloaded; probes are repeated anyway
				return err
			}
		}
	}
	return err
}

// advance counts one tick, and returns the nodes to probe in each tenant.
func (m *monitor) advance() map[string][]string {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.quiet++

	recent := newActivity()
	for _, a := range [...]*activity{m.before, m.seen} {
		recent.catchingUp = recent.catchingUp || a.catchingUp
		maps.Copy(recent.events, a.events)
		for node, resent := range a.resent {
			recent.resent[node] = recent.resent[node] || resent
		}
	}

	if m.ticks%checkInterval == 0 {
		m.before, m.seen = m.seen, newActivity()
	}

	m.open.tick(recent, m.failed)
	m.failed = nil
	return m.prober.tick(recent)
}

// read updates the open runs, and returns the stored alarms.
func (m *monitor) read(ctx context.Context) (stored alarmTable, err error) {
	err = m.s.fold.snapshot(ctx, func(tx *sql.Tx) error {
		if stored, err = readAlarms(ctx, tx); err != nil {
			return fmt.Errorf("read alarms: %w", err)
		}
		return m.open.check(ctx, tx, stored)
	})
	return stored, err
}

// check brings table alarm, Health and the metrics up to date.
func (m *monitor) check(ctx context.Context) error {
	stored, err := m.read(ctx)
	if err != nil {
		return err
	}

	alarms := alarmTable{}
	for _, r := range m.open.runs {
		if r.overdue {
			alarms[alarmKey{r.nodeTenant, missingAlarm}] = alarmRow{}
		}
	}

	m.mu.Lock()
	for src, shipSeq := range m.prober.silent {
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
	for _, r := range m.open.runs {
		if r.overdue {
			incomplete[r.node]++
		}
	}

	var problems []string
	if len(silent) > 0 {
		problems = append(problems, fmt.Sprintf("no answer to probes from %s: %s", silent, SilentCause))
	}
	if len(incomplete) > 0 {
		problems = append(problems, fmt.Sprintf(
			"events stay missing from %s (runs: %d): the node is offline, or the broker drops the resends",
			incomplete, incomplete.total()))
	}
	if marked := m.open.undelivered; len(marked) > 0 {
		problems = append(problems, fmt.Sprintf(
			"the broker does not deliver some events of %s (marks: %d): "+
				"check its size limit, then start the fold with --retry-marks", marked, marked.total()))
	}

	lost := m.open.lost
	m.onlyLost.Store(len(lost) > 0 && len(problems) == 0)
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
	switch previous := m.trouble.Swap(&trouble); {
	case trouble != "" && m.throttle.Allow("trouble"):
		m.s.log.Warn("the fold may lack events; postrider fold verify lists the details", "err", trouble)
	case trouble == "" && previous != nil && *previous != "":
		m.s.log.Info("the fold no longer lacks events")
	}
}

// addConfirmations adds the confirmations that have changed, and from time to time those that a node may have missed.
func (m *monitor) addConfirmations(statuses map[string]*control.Sync) {
	status := func(tenant string) *control.Sync {
		if statuses[tenant] == nil {
			statuses[tenant] = &control.Sync{}
		}
		statuses[tenant].Consumes = &control.Scope{Tenant: m.s.o.Tenant, Parts: m.s.o.Partitions}
		return statuses[tenant]
	}

	repeat := m.sent == nil || m.ticks%repeatAllInterval == 0
	var reported map[nodeTenant]bool
	m.mu.Lock()
	current := m.open.confirmed(&m.prober, m.s.o.Partitions)
	if m.ticks%repeatInterval == 0 {
		connects := m.s.presence.connects.Load()
		repeat = repeat || connects != m.connects
		m.connects = connects
		reported, m.reported = m.reported, map[nodeTenant]bool{}
	}
	m.mu.Unlock()

	if repeat && m.s.o.Tenant != "" { // nodes of other tenants must learn of a narrowed scope
		status(m.s.o.Tenant)
	}
	for src, c := range current {
		if repeat || reported[src] || !reflect.DeepEqual(m.sent[src], c) {
			s := status(src.tenant)
			s.Confirmed = append(s.Confirmed, c)
		}
	}

	m.sent = current
}

// health returns why the fold may lack events, or "".
func (m *monitor) health() string {
	if trouble := m.trouble.Load(); trouble != nil {
		return *trouble
	}
	return ""
}
