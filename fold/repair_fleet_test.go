package fold

import (
	"slices"
	"testing"
	"time"

	"postrider/internal/record/control"
)

// fleetSim connects a range requester to many simulated nodes, through a broker with one queue.
type fleetSim struct {
	*rangeDriver
	now      time.Time
	nodes    map[string]*gateway
	mute     map[string]bool // online, but they do not reply
	queue    []Arrived
	requests map[string]int // by node

	longestQueue int
}

func newFleetSim(t *testing.T, nodes int) (m *fleetSim, fleet []*gateway) {
	m = &fleetSim{now: time.Unix(1e9, 0), nodes: map[string]*gateway{}, mute: map[string]bool{}, requests: map[string]int{}}
	m.rangeDriver = newRangeDriver(t, openNew(t, Options{}), m.resend)
	m.s.lag.now = func() time.Time { return m.now }
	m.s.lag.connected()

	var states []Arrived
	for i := range nodes {
		g := newGateway(i, "acme")
		fleet, m.nodes[g.name], states = append(fleet, g), g, append(states, g.state(true))
	}
	m.store(states)
	return m, fleet
}

func (m *fleetSim) resend(r control.Range) {
	m.requests[r.Node]++
	if m.mute[r.Node] {
		return
	}

	g := m.nodes[r.Node]
	for _, a := range g.ships(r.Run, chain("A", r.From, r.To)...) {
		a.resent = true
		m.queue = append(m.queue, a)
	}
	m.queue = append(m.queue, g.reply(r.Run, (&control.Answered{Branch: r.Branch, From: r.From, To: r.To}).Append(nil)))
	m.longestQueue = max(m.longestQueue, len(m.queue))
}

// announce stores heads with the given last event for each node, ahead of the queue.
func (m *fleetSim) announce(fleet []*gateway, lsn int64) {
	var batch []Arrived
	for _, g := range fleet {
		heads := g.heads(nil, liveHead("pump", "A", lsn))
		batch = append(batch, heads[slices.IndexFunc(heads, func(a Arrived) bool { return len(a.control.heads.Runs) > 0 })])
	}
	m.store(batch)
}

// second lets one tick pass, in which the fold stores at most the given number of messages.
func (m *fleetSim) second(messages int) {
	m.now = m.now.Add(time.Second)
	m.tick()
	for messages > 0 && len(m.queue) > 0 {
		n := min(messages, len(m.queue))
		batch := m.queue[:n:n]
		m.queue, messages = m.queue[n:], messages-n
		m.store(batch)
	}
}

// Heads use QoS 0, so they overtake the events that are queued at the broker.
func TestFoldThatIsBehindRequestsOnlyLostEvents(t *testing.T) {
	t.Parallel()
	m, fleet := newFleetSim(t, 500)
	for _, g := range fleet[1:] {
		m.queue = append(m.queue, g.ships("pump", ev("A", 1, 0))...)
	}
	m.announce(fleet, 1)

	for range 65 {
		m.second(20)
	}
	if len(m.requests) != 1 || m.requests[fleet[0].name] != 1 || countRecords(t, m.s.fold) != 500 {
		t.Errorf("%d nodes got requests, and %d events are stored; want 1 and 500", len(m.requests), countRecords(t, m.s.fold))
	}
}

// The replies wait behind other events, so the nodes are not silent.
func TestFoldThatIsBehindDoesNotRepeatRequests(t *testing.T) {
	t.Parallel()
	m, fleet := newFleetSim(t, 301)
	var gaps []Arrived
	for _, g := range fleet[1:] {
		gaps = append(gaps, g.ships("pump", ev("A", 1, 0), ev("A", 3, 2))...)
	}
	m.store(gaps)
	m.queue = fleet[0].ships("pump", chain("A", 1, 1000)...)
	m.announce(fleet[:1], 1000)

	for range 60 {
		m.second(50)
	}
	for _, g := range fleet[1:] {
		if m.requests[g.name] != 1 {
			t.Fatalf("%s got %d requests", g.name, m.requests[g.name])
		}
	}
	if m.longestQueue > 1000+maxWindow || countRecords(t, m.s.fold) != 1900 {
		t.Errorf("%d messages were queued at once, and %d events are stored", m.longestQueue, countRecords(t, m.s.fold))
	}
}

// A broker has lost the last events of all nodes. A third of them are offline, and a third do not reply.
func TestUnavailableNodesDoNotDelayRepair(t *testing.T) {
	t.Parallel()
	const nodes, events = 300, 60
	m, fleet := newFleetSim(t, nodes)
	var wills []Arrived
	for i := 0; i < nodes; i += 3 {
		wills, m.mute[fleet[i+1].name] = append(wills, fleet[i].state(false)), true
	}
	m.store(wills)
	m.announce(fleet, events)

	for range 8 {
		m.second(100_000)
	}
	if n := countRecords(t, m.s.fold); n != nodes/3*events || m.longestQueue > maxWindow || len(m.requests) != nodes*2/3 {
		t.Fatalf("%d events are stored, %d messages were queued at once, and %d nodes got requests", n, m.longestQueue, len(m.requests))
	}

	clear(m.mute)
	for range 30 {
		m.second(100_000)
	}
	if n := countRecords(t, m.s.fold); n != nodes*2/3*events {
		t.Errorf("%d events are stored after the mute nodes have recovered", n)
	}
}

func TestLongRepairDoesNotDelayOtherNodes(t *testing.T) {
	t.Parallel()
	m, fleet := newFleetSim(t, 60)
	var gaps []Arrived
	for i, g := range fleet {
		last := 3 + 1000*bit(i < 20)
		gaps = append(gaps, g.ships("pump", ev("A", 1, 0), ev("A", last, last-1))...)
	}
	m.store(gaps)

	for range 4 {
		m.second(maxWindow)
	}
	for _, g := range fleet {
		if m.requests[g.name] == 0 {
			t.Fatalf("%s has not had a turn", g.name)
		}
	}
}
