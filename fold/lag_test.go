package fold

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// lagModel simulates nodes, a broker's queue and a fold that commits in batches. Time passes only in run.
type lagModel struct {
	nodes     int
	rate      float64       // events a second, of all nodes together
	commit    time.Duration // the time for one batch
	roundTrip time.Duration // the pause after it
	inFlight  int           // the limit for one batch
	maxQueued int           // the broker drops further events; 0: no limit
	heads     bool          // each node sends heads every five seconds, which overtake its queued events
	reorder   bool          // the broker swaps the events in each pair of a node
	lossEvery int64         // the broker loses one in this many events of a node; 0: none
	// hold is each node's --batch. A node then ships its first event at once, and later ones together: half of the time when
	// the oldest is due, and otherwise earlier.
	hold      time.Duration
	stateless bool // the nodes' states do not arrive
	// age returns how long before its publication a node's clock stamped an event, given the time since the start.
	age func(node int, since time.Duration) time.Duration

	meter      *lagMeter
	log        testkit.Log
	start, now time.Time
	published  time.Time
	count      int
	queue      [][]lagEvent // MQTT messages
	held       map[string][]lagEvent
	due        map[int64][]string // the nodes that ship their held events, by second
	dueAt      map[string]int64
	random     *rand.Rand
	shipped    map[string]int64
	stored     map[string]int64
	headsAt    time.Time
	batch      []Arrived // reused by deliver
}

// lagEvent is much smaller than an Arrived, because a model queues hundreds of thousands of events.
type lagEvent struct {
	node          string
	lsn, recorded int64
	position      int
}

func (m *lagModel) connect(gauge prometheus.Gauge) {
	m.start = time.Unix(1_800_000_000, 0)
	m.now, m.published, m.shipped, m.stored = m.start, m.start, map[string]int64{}, map[string]int64{}
	m.meter = newLagMeter(m.log.Logger(), gauge)
	m.meter.now = func() time.Time { return m.now }
	m.meter.connected()

	m.held, m.due, m.dueAt = map[string][]lagEvent{}, map[int64][]string{}, map[string]int64{}
	m.random = rand.New(rand.NewPCG(1, 2))
	for node := 0; node < m.nodes && m.hold > 0 && !m.stateless; node++ {
		state := &control.Birth{Node: fmt.Sprint("n", node), Online: true}
		state.SetHold(m.hold)
		m.meter.observeState(state)
	}
}

// ship queues a node's held events as one message.
func (m *lagModel) ship(node string) {
	message := m.held[node]
	delete(m.held, node)
	delete(m.dueAt, node)

	for i := 0; i < len(message) && len(message) > 1; i++ {
		message[i].position = i + 1
	}
	m.shipped[node] += int64(len(message))

	lost := m.lossEvery > 0 && message[0].lsn%m.lossEvery == 0
	if !lost && (m.maxQueued == 0 || len(m.queue) < m.maxQueued) {
		m.queue = append(m.queue, message)
	}
}

// holdOrShip handles a new event.
func (m *lagModel) holdOrShip(e lagEvent) {
	node := e.node
	m.held[node] = append(m.held[node], e)

	switch n := len(m.held[node]); {
	case m.hold == 0 || n == record.MaxBatchEvents || m.shipped[node] == 0:
		m.ship(node)
	case n == 1:
		at := m.published.Add(min(m.hold, time.Duration(m.random.Int64N(2*int64(m.hold))))).Unix()
		m.dueAt[node], m.due[at] = at, append(m.due[at], node)
	}

	second := m.published.Unix()
	for _, node := range m.due[second] {
		if m.dueAt[node] == second {
			m.ship(node)
		}
	}
	delete(m.due, second)
}

// publish queues the events that are due.
func (m *lagModel) publish() {
	for ; m.published.Before(m.now); m.published = m.published.Add(time.Duration(float64(time.Second) / m.rate)) {
		m.count++
		node := m.count % m.nodes
		e := lagEvent{node: "n" + strconv.Itoa(node)}
		if e.lsn = m.shipped[e.node] + int64(len(m.held[e.node])) + 1; m.reorder {
			e.lsn = (e.lsn - 1) ^ 1 + 1
		}

		stamp := m.published.Add(time.Duration(node-3) * time.Hour) // no two clocks agree
		if m.age != nil {
			stamp = stamp.Add(-m.age(node, m.published.Sub(m.start)))
		}
		e.recorded = stamp.UnixMicro()
		m.holdOrShip(e)
	}
}

// deliver returns the next batch, marked as by Apply.
func (m *lagModel) deliver() []Arrived {
	n, batch := 0, m.batch[:0]
	for ; n < min(len(m.queue), m.inFlight) && len(batch) < maxBatch; n++ {
		for _, e := range m.queue[n] {
			r := record.Record{Node: e.node, LSN: e.lsn, Recorded: e.recorded}
			batch = append(batch, Arrived{Record: r, added: true, position: e.position})
		}
	}
	m.queue = m.queue[n:]

	for i := range batch {
		a, last := &batch[i], m.stored[batch[i].Record.Node]
		a.afterGap, a.outOfOrder = a.Record.LSN > last+1, a.Record.LSN < last
		m.stored[a.Record.Node] = max(last, a.Record.LSN)
	}

	if m.heads && m.now.Sub(m.headsAt) >= 5*time.Second {
		m.headsAt = m.now
		for node, lsn := range m.shipped {
			if lsn > m.stored[node] {
				heads := &controlMessage{heads: &control.Heads{Node: node}}
				batch = append(batch, Arrived{control: heads, awaited: &control.Head{EventLSN: lsn}})
			}
		}
	}

	m.batch = batch
	return batch
}

// run lets d pass, or less if the fold's state changes. It reports whether the fold is then degraded.
func (m *lagModel) run(d time.Duration) (degraded bool) {
	before := m.meter.check() != ""
	for end := m.now.Add(d); m.now.Before(end) && before == (m.meter.check() != ""); {
		m.publish()
		batch := m.deliver()
		if len(batch) == 0 {
			m.now = m.now.Add(10 * time.Millisecond)
			continue
		}

		m.meter.begin()
		m.now = m.now.Add(m.commit)
		m.meter.stored(batch)
		m.now = m.now.Add(m.roundTrip)
	}
	return m.meter.check() != ""
}

const slowCommit = 200 * time.Millisecond

func oldBacklog(_ int, since time.Duration) time.Duration { return 24*time.Hour - 20*since }

func unusedGauge() prometheus.Gauge {
	return prometheus.NewGauge(prometheus.GaugeOpts{Name: "unused", Help: "Not registered."})
}

func TestFoldThatKeepsFallingBehindIsDegraded(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]*lagModel{
		"one node":              {nodes: 1, rate: 150, commit: slowCommit, inFlight: 20},
		"slight overload":       {nodes: 10, rate: 125, commit: slowCommit, inFlight: 20},
		"rare events":           {nodes: 10_000, rate: 333, commit: slowCommit, inFlight: 20, heads: true},
		"full queue":            {nodes: 5, rate: 300, commit: slowCommit, inFlight: 20, maxQueued: 1000},
		"full queue, fast fold": {nodes: 5, rate: 3000, commit: 10 * time.Millisecond, inFlight: 20, maxQueued: 1000, heads: true},
		"full batches":          {nodes: 100_000, rate: 300, commit: 5 * time.Second, inFlight: maxBatch},
		"distant broker":        {nodes: 20, rate: 300, commit: time.Millisecond, roundTrip: slowCommit, inFlight: 20, heads: true},
		"one message in flight": {nodes: 3, rate: 10, commit: slowCommit, inFlight: 1, heads: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m.connect(unusedGauge())
			if m.run(time.Minute) {
				t.Fatalf("degraded after only %s", m.now.Sub(m.start))
			}
			if !m.run(65 * time.Second) {
				t.Fatal("not degraded after two minutes")
			}
			if !m.run(3 * time.Minute) {
				t.Fatalf("recovered after %s, under the same load", m.now.Sub(m.start))
			}
		})
	}
}

// The fold has never seen these nodes without a backlog.
func TestFoldThatConnectsToAFullQueueIsDegraded(t *testing.T) {
	t.Parallel()
	m := &lagModel{nodes: 5, rate: 300, commit: slowCommit, inFlight: 20, maxQueued: 1000, heads: true}
	m.connect(unusedGauge())
	m.run(50 * time.Second)
	m.meter.connected()
	m.meter.score = 0
	if !m.run(2 * time.Minute) {
		t.Fatal("not degraded after two minutes")
	}
}

func TestFoldThatKeepsUpIsNotDegraded(t *testing.T) {
	t.Parallel()
	slowLink := func(node int, since time.Duration) time.Duration { return since / 2 * time.Duration(bit(node == 0)) }
	clockStep := func(_ int, since time.Duration) time.Duration {
		return time.Hour * time.Duration(bit(since > time.Minute))
	}
	for name, m := range map[string]*lagModel{
		"always committing":        {nodes: 10, rate: 90, commit: slowCommit, inFlight: 20, heads: true},
		"old backlog":              {nodes: 1, rate: 90, commit: slowCommit, inFlight: 20, age: oldBacklog},
		"old backlog, full queue":  {nodes: 1, rate: 500, commit: slowCommit, inFlight: 20, maxQueued: 1000, heads: true, age: oldBacklog},
		"slow link":                {nodes: 1, rate: 50, commit: time.Millisecond, inFlight: 20, age: slowLink},
		"slow link and slow disk":  {nodes: 1, rate: 10, commit: slowCommit, inFlight: 20, age: slowLink},
		"slow link in a fleet":     {nodes: 2, rate: 90, commit: slowCommit, inFlight: 20, age: slowLink},
		"clock set back":           {nodes: 1, rate: 90, commit: slowCommit, inFlight: 20, age: clockStep},
		"losses without a backlog": {nodes: 100, rate: 500, commit: slowCommit, inFlight: 200, lossEvery: 10, heads: true},
		"reordering":               {nodes: 1, rate: 90, commit: slowCommit, inFlight: 20, reorder: true, age: clockStep},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m.connect(unusedGauge())
			if m.run(10 * time.Minute) {
				t.Fatalf("after %s: %s", m.now.Sub(m.start), m.meter.check())
			}
		})
	}
}

func TestHeldEventsDoNotDegradeAFold(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]*lagModel{
		"small batches":  {nodes: 1000, rate: 50, hold: time.Minute},
		"rare events":    {nodes: 3000, rate: 20, hold: 4 * time.Minute},
		"full batches":   {nodes: 100, rate: 300, hold: time.Minute},
		"without states": {nodes: 3000, rate: 100, hold: 3 * time.Minute, stateless: true},
		"lossy broker":   {nodes: 3000, rate: 50, hold: 2 * time.Minute, lossEvery: 10},
		"old backlog":    {nodes: 1, rate: 1200, hold: time.Hour, maxQueued: 100, age: oldBacklog},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m.commit, m.inFlight = time.Second, 1000 // the fold is always busy
			m.connect(unusedGauge())
			if m.run(10 * time.Minute) {
				t.Fatalf("after %s: %s", m.now.Sub(m.start), m.meter.check())
			}
		})
	}
}

func TestFoldThatFallsBehindBatchingNodesIsDegraded(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		model  *lagModel
		within time.Duration
	}{
		"small batches": {&lagModel{nodes: 2000, rate: 200, hold: time.Minute, inFlight: 4}, 5 * time.Minute},
		"full batches":  {&lagModel{nodes: 20, rate: 2000, hold: time.Hour, inFlight: 4}, 2 * time.Minute},
		"full commits": {
			&lagModel{nodes: 20, rate: 1200, commit: time.Second, hold: time.Hour, inFlight: 1000, stateless: true}, 2 * time.Minute,
		},
		"full queue": {&lagModel{nodes: 1000, rate: 200, hold: 20 * time.Second, inFlight: 4, maxQueued: 1000}, 5 * time.Minute},
		"heads overtake": {
			&lagModel{nodes: 500, rate: 50, hold: time.Minute, inFlight: 1, heads: true, stateless: true}, 3 * time.Minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := c.model
			m.commit = max(m.commit, slowCommit)
			m.connect(unusedGauge())
			if !m.run(c.within) {
				t.Fatalf("not degraded, with %d messages queued", len(m.queue))
			}
			if !m.run(3 * time.Minute) {
				t.Fatalf("recovered after %s, under the same load", m.now.Sub(m.start))
			}
		})
	}
}

func TestShortBurstsDoNotDegradeAFold(t *testing.T) {
	t.Parallel()
	m := &lagModel{nodes: 10, commit: slowCommit, inFlight: 20, heads: true}
	m.connect(unusedGauge())
	for range 5 {
		m.rate = 400
		during := m.run(10 * time.Second)
		m.rate = 20
		if during || m.run(107*time.Second) {
			t.Fatalf("after %s: %s", m.now.Sub(m.start), m.meter.check())
		}
	}
}

func TestDegradedFoldRecovers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		inFlight int
		rate     float64
		recovers bool
		backlog  bool
	}{
		"caught up":    {inFlight: 1000, rate: 200, recovers: true},
		"idle":         {inFlight: 1000, rate: 0.001, recovers: true},
		"gaining":      {inFlight: 50, rate: 200, recovers: true, backlog: true},
		"keeping pace": {inFlight: 40, rate: 200, backlog: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			reg := prometheus.NewRegistry()
			metrics, err := newMetrics(reg)
			if err != nil {
				t.Fatal(err)
			}
			m := &lagModel{nodes: 10, rate: 200, commit: slowCommit, inFlight: 20}
			m.connect(metrics.fallingBehind)
			if !m.run(2*time.Minute) || !m.run(time.Minute) || metric(t, reg, "postrider_fold_falling_behind") != 1 {
				t.Fatal("the fold is not degraded, or its metric is not 1")
			}
			const want = "faster than the fold stores them (100 a second, in batches of 20 that take 200ms), events wait at least "
			if !strings.Contains(m.meter.check(), want) || !strings.Contains(m.log.String(), want) {
				t.Errorf("health is %q, and the log has %s", m.meter.check(), m.log.String())
			}

			m.inFlight, m.rate = c.inFlight, c.rate
			recovered := !m.run(2 * time.Minute)
			if recovered != c.recovers || len(m.queue) > 1000 != c.backlog {
				t.Fatalf("recovered: %t, with %d events queued", recovered, len(m.queue))
			}
			logged := strings.Contains(m.log.String(), "no longer falling behind")
			if value := metric(t, reg, "postrider_fold_falling_behind"); logged != recovered || (value == 0) != recovered {
				t.Errorf("the metric is %v, and the log has %s", value, m.log.String())
			}
		})
	}
}

// Storing an event takes a whole period of the meter's clock.
func TestSubscriberReportsFallingBehind(t *testing.T) {
	t.Parallel()
	var periods atomic.Int64
	b := mqtttest.StartBroker(t)
	f := openNew(t, Options{Store: sqlite.Options{BeforeStatement: func(query string) error {
		periods.Add(bit(strings.HasPrefix(query, insertRecord)))
		return nil
	}}})
	o := subscriberOptions(b.URL())
	o.CheckEvery = time.Hour
	s, err := NewSubscriber(f, o)
	if err != nil {
		t.Fatal(err)
	}
	s.lag.now = func() time.Time { return time.Unix(1e9, 0).Add(time.Duration(periods.Load()) * lagPeriod) }
	runSubscriber(t, s)
	healthy := func() bool { trouble, err := s.Health(); return trouble == "" && err == nil }
	testkit.Eventually(t, "the fold is healthy", healthy)

	heads := control.Heads{Node: "n1", Epoch: 1, Seq: 1, Runs: []control.Head{
		{Run: "r1", Branch: ulid("A"), Gen: 1, Epoch: 1, Live: true, EventLSN: 100},
	}}
	publish(t, b, record.Topics{}.Heads("acme", record.Partition("acme", "r1"), "n1"), heads.Append(nil))
	testkit.Eventually(t, "the heads are stored", func() bool {
		s.lag.mu.Lock()
		defer s.lag.mu.Unlock()
		return s.lag.nodes["n1"] != nil
	})
	for _, e := range events(lagPeriods) {
		publishRecords(t, b, e)
		awaitRecords(t, f, e.LSN)
		testkit.Eventually(t, "the batch has ended", func() bool {
			s.lag.mu.Lock()
			defer s.lag.mu.Unlock()
			return s.lag.storing.IsZero()
		})
	}
	if trouble, err := s.Health(); err != nil || !strings.HasPrefix(trouble, "falling behind: ") {
		t.Errorf("health is %q, %v", trouble, err)
	}

	periods.Add(1)
	if !healthy() {
		t.Error("the fold is degraded after an idle period")
	}
}
