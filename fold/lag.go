package fold

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
)

// A slow fold's backlog is mostly at the broker, which does not report it. The fold infers it from three signs:
//
//   - A node's events arrive later than they did before. Only changes of the delay count, so the node's clock may be off
//     by any amount.
//   - Heads use QoS 0 and overtake the queued events. The time until a listed event arrives was spent in a queue.
//   - A full queue stops growing and drops events, which leaves gaps.
//
// A node's outage or slow link delays its events too. So the median node counts, and only while the fold is busy or
// heads overtake events. A busy fold alone proves nothing, because it commits larger batches as the load grows.
//
// A node with --batch delays each event for any time up to the limit in its state. An event's delay is then only known
// to lie in a range. The baseline follows the upper ends, and only the lower ends are evidence of a backlog.
const (
	lagPeriod  = 20 * time.Second // the fold is judged once per period
	lagPeriods = 4                // periods of falling behind that degrade it, and periods of gaining that end this

	lateDelay   = 5 * time.Second // a shorter delay is no backlog, unless the broker drops events
	growthRate  = 0.02            // the delay is growing if it rises by this share of the elapsed time
	gainRate    = 0.1             // the fold is gaining if it falls by this share
	minOverflow = 250             // a queue with fewer messages has not overflowed; gaps then have another cause
	minBatch    = 4               // mean batch size; smaller batches have not reached a broker's in-flight limit

	// overtakenFor is how long an event that heads have overtaken counts as evidence of a queue.
	overtakenFor = 5 * time.Second
	// maxUnprovenDelay limits queueDelay unless the median node is late. The queue may be that of one site's bridge.
	maxUnprovenDelay = 30 * time.Second
	// maxAwaited is how long the fold waits for an event that heads have listed before it times another one.
	maxAwaited = 10 * time.Minute
	// unknownBatchDelay is assumed for a node that sends batches of events, until its state arrives. It is the longest
	// --batch.
	unknownBatchDelay = time.Hour
)

// lagMeter finds out whether the fold keeps falling behind its broker. It does no I/O. Its methods are safe for
// concurrent use.
type lagMeter struct {
	now      func() time.Time
	log      *slog.Logger
	gauge    prometheus.Gauge
	throttle retry.Throttle

	mu        sync.Mutex
	origin    time.Time // delays are measured from here, so that they follow the monotonic clock
	nodes     map[string]*nodeLag
	period    lagTotals
	storing   time.Time // when the current batch began; zero between batches
	fullSince time.Time // when the current series of full batches began; zero if the last batch was not full
	late      bool      // the last period had a heavy load, and the median node's delay was at least lateDelay

	// score rises in a period of falling behind and falls in one of gaining. trouble is set when it reaches lagPeriods,
	// and cleared at 0, so that the report does not flap.
	score   int
	trouble string

	overtakenAt time.Time // when an event last arrived after its heads
	reached     time.Time // the queue has delivered what was published before this time
}

// lagTotals describes the batches of one period.
type lagTotals struct {
	start                time.Time
	busy                 time.Duration
	batches, fullBatches int
	messages             int        // MQTT messages, each of which may hold several events
	eventMessages        int        // MQTT messages that start with a new event
	afterGap, outOfOrder int        // events with the Arrived field of the same name
	nodes                []*nodeLag // the nodes that have new events
}

// nodeLag holds the delays of one node's events. They include the unknown offset of its clock.
type nodeLag struct {
	batchDelay time.Duration // the node's --batch, according to its state

	// These fields describe the current period. An event may have waited for its batch, so longest has the
	// greatest possible wait subtracted, and shortest does not.
	events            int
	shortest, longest time.Duration
	waited            time.Duration // the longest time from heads to an event that they listed
	lastAt            time.Time

	baseline time.Duration // the delay without a backlog

	// previous and previousAt are longest and lastAt of the last period with events. previousAt is zero before that.
	previous   time.Duration
	previousAt time.Time

	// awaited is an event that heads have listed at awaitedAt, and that is not stored yet. awaitedAt is zero if there
	// is none.
	awaited   control.Head
	awaitedAt time.Time
}

func newLagMeter(log *slog.Logger, gauge prometheus.Gauge) *lagMeter {
	return &lagMeter{now: time.Now, log: log, gauge: gauge, nodes: map[string]*nodeLag{}}
}

// connected forgets the delays, because the nodes may have had an outage too.
func (l *lagMeter) connected() {
	l.mu.Lock()
	defer l.mu.Unlock()

	clear(l.nodes)
	l.origin = l.now()
	l.storing = time.Time{}
	l.fullSince = time.Time{}
	l.period = lagTotals{start: l.origin}
}

// begin notes that the fold has received the first message of a batch.
func (l *lagMeter) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.storing = l.now()
}

// stored notes that Apply has stored the batch.
func (l *lagMeter) stored(arrived []Arrived) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now, p := l.now(), &l.period
	p.busy += now.Sub(l.storing)
	p.batches++
	p.fullBatches += int(bit(len(arrived) >= maxBatch))
	if len(arrived) < maxBatch {
		l.fullSince = time.Time{}
	} else if l.fullSince.IsZero() {
		l.fullSince = l.storing
	}
	l.storing = time.Time{}

	for i := range arrived {
		p.messages += int(bit(arrived[i].startsMessage()))
		switch a, t := &arrived[i], arrived[i].control; {
		case a.Err != nil:
		case t == nil:
			l.observeEvent(a, now)
		case t.birth != nil:
			l.observeState(t.birth)
		case a.awaited != nil:
			if n := l.node(t.heads.Node); n.awaitedAt.IsZero() || now.Sub(n.awaitedAt) > maxAwaited {
				n.awaited, n.awaitedAt = *a.awaited, now
			}
		}
	}
	l.endPeriod(now)
}

func (l *lagMeter) node(name string) *nodeLag {
	n := l.nodes[name]
	if n == nil {
		n = &nodeLag{}
		l.nodes[name] = n
	}
	return n
}

func (l *lagMeter) observeState(b *control.Birth) {
	if !b.Online { // it will return with a backlog of its own
		delete(l.nodes, b.Node)
	}
	if b.Hold() > 0 || l.nodes[b.Node] != nil {
		l.node(b.Node).batchDelay = b.Hold()
	}
}

func (l *lagMeter) observeEvent(a *Arrived, now time.Time) {
	r, n, p := &a.Record, l.node(a.Record.Node), &l.period
	listedAt := n.awaitedAt
	onBranch := !listedAt.IsZero() && r.Key.Branch == n.awaited.Branch
	if onBranch && r.LSN >= n.awaited.EventLSN {
		n.awaitedAt = time.Time{}
	}
	if a.resent || !a.added {
		return
	}

	delay := now.Sub(l.origin) - time.Duration(r.Recorded-l.origin.UnixMicro())*time.Microsecond
	proven := delay - n.maxBatchDelay(a)
	if n.events == 0 {
		n.shortest = delay
		n.longest = proven
		n.waited = 0
		p.nodes = append(p.nodes, n)
	}
	n.events++
	n.shortest = min(n.shortest, delay)
	n.longest = max(n.longest, proven)
	n.lastAt = now

	p.eventMessages += int(bit(a.startsMessage()))
	p.afterGap += int(bit(a.afterGap))
	p.outOfOrder += int(bit(a.outOfOrder))

	if onBranch && r.LSN <= n.awaited.EventLSN {
		n.waited = max(n.waited, now.Sub(listedAt))
		if now.Sub(l.overtakenAt) > overtakenFor || listedAt.After(l.reached) {
			l.reached = listedAt
		}
		l.overtakenAt = now
	}
}

// maxBatchDelay returns the longest time for which an event can have waited for its batch.
func (n *nodeLag) maxBatchDelay(a *Arrived) time.Duration {
	switch {
	case a.position == record.MaxBatchEvents: // a full batch is shipped at once
		return 0
	case a.position > 0 && n.batchDelay == 0:
		return unknownBatchDelay
	}
	return n.batchDelay
}

// queueDelay estimates how long a message that is published at QoS 1 takes to be stored, beyond the network's latency.
func (l *lagMeter) queueDelay() (delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := l.now()
	free := now // when the fold could last take a message
	if !l.storing.IsZero() {
		free = l.storing
	}
	if free.Sub(l.overtakenAt) <= overtakenFor {
		delay = now.Sub(l.reached)
	}
	if !l.fullSince.IsZero() && !l.storing.IsZero() {
		delay = max(delay, now.Sub(l.fullSince))
	}

	if !l.late {
		delay = min(delay, maxUnprovenDelay)
	}
	return max(delay, now.Sub(free))
}

// check returns why the fold is falling behind, or "". An idle fold must call it regularly, so that it recovers.
func (l *lagMeter) check() string {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.storing.IsZero() {
		l.endPeriod(l.now())
	}
	return l.trouble
}

// lagSummary describes the nodes that had events in one period.
type lagSummary struct {
	delay     time.Duration // the median of the nodes' delays above their baselines
	waited    time.Duration // the median nodeLag.waited
	overtaken bool          // an event arrived a second or more after its heads
	growing   bool          // the delay of most nodes has grown
	gaining   bool          // most events are from nodes whose delay has clearly fallen
}

// summarize compares each node with its previous period, which this one then replaces. If a node batches events, its
// longest may be below its shortest. The true delay is then between them, so a shorter wait for a batch is not mistaken
// for a gain.
func (p *lagTotals) summarize() (s lagSummary) {
	var delays, waits []time.Duration
	var growing, gaining int // sums of votes, which are positive for a majority
	for _, n := range p.nodes {
		if n.previousAt.IsZero() || n.shortest < n.baseline {
			n.baseline = n.shortest
		}
		if !n.previousAt.IsZero() || n.waited > 0 {
			delay := min(n.shortest, n.longest) - n.baseline
			delays, waits = append(delays, max(delay, n.waited)), append(waits, n.waited)
		}
		s.overtaken = s.overtaken || n.waited >= time.Second

		if !n.previousAt.IsZero() {
			elapsed := float64(max(n.lastAt.Sub(n.previousAt), lagPeriod))
			growing += vote(float64(n.longest-n.previous)/elapsed >= growthRate, 1)
			gaining += vote(float64(n.previous-max(n.shortest, n.longest))/elapsed >= gainRate, n.events)
		}
		n.previous = n.longest
		n.previousAt = n.lastAt
		n.events = 0
	}

	s.delay = medianOf(delays)
	s.waited = medianOf(waits)
	s.growing = growing > 0
	s.gaining = gaining > 0
	return s
}

func vote(yes bool, weight int) int {
	if yes {
		return weight
	}
	return -weight
}

// medianOf returns the lower median, or 0 for an empty list.
func medianOf(list []time.Duration) time.Duration {
	if len(list) == 0 {
		return 0
	}
	slices.Sort(list)
	return list[(len(list)-1)/2]
}

// endPeriod judges the current period and starts the next, if it is time to.
func (l *lagMeter) endPeriod(now time.Time) {
	p, elapsed := l.period, now.Sub(l.period.start)
	if elapsed < lagPeriod {
		return
	}
	l.period = lagTotals{start: now}

	s := p.summarize()
	loaded := s.overtaken || p.busy >= elapsed/2 && p.messages >= minBatch*p.batches
	if !loaded { // any change of a delay is due to the node's clock or link
		for _, n := range p.nodes {
			n.baseline = n.shortest
		}
	}

	queued := float64(p.eventMessages) * s.delay.Seconds() / elapsed.Seconds()
	dropping := loaded && queued >= minOverflow && p.afterGap > 2*p.outOfOrder // reordering leaves gaps too
	saturated := loaded && p.fullBatches == p.batches
	l.late = loaded && s.delay >= lateDelay

	behind := l.late || dropping || saturated
	worsening := dropping || saturated || s.growing
	switch {
	case !behind:
		l.score = 0
	case s.gaining:
		l.score = max(l.score-1, 0)
	case worsening || s.waited >= lateDelay:
		l.score = min(l.score+1, lagPeriods)
	case l.trouble == "": // a constant delay may be a step of the node's clock
		l.score = max(l.score-1, 0)
	}

	switch {
	case l.score == 0 && l.trouble != "":
		l.trouble = ""
		l.gauge.Set(0)
		l.log.Info("the fold is no longer falling behind")
	case l.score == lagPeriods:
		l.report(&p, elapsed, s.delay, dropping)
	}
}

// report publishes a period in which the fold kept falling behind.
func (l *lagMeter) report(p *lagTotals, elapsed, delay time.Duration, dropping bool) {
	var effects string
	if delay >= time.Second {
		effects = fmt.Sprintf(", events wait at least %s", delay.Truncate(time.Second))
	}
	if dropping {
		effects += ", the broker drops events"
	}

	l.trouble = fmt.Sprintf(
		"falling behind: messages arrive faster than the fold stores them (%.0f a second, in batches of %d that take %s)%s",
		float64(p.messages)/elapsed.Seconds(), p.messages/p.batches,
		(p.busy / time.Duration(p.batches)).Round(time.Millisecond), effects)
	l.gauge.Set(1)
	if l.throttle.Allow("behind") {
		l.log.Warn("the fold is falling behind", "err", l.trouble,
			"hint", "raise the broker's in-flight limit, use a faster disk, or run more folds with --partitions")
	}
}
