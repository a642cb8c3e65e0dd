//go:build faults

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
)

// The intervals of package relay.
const (
	simHeadsInterval = 20 * time.Second
	simStateInterval = time.Minute
)

const simEpoch = 1767225600

// simulator runs simulated nodes, which share one connection in each direction. A fold sees from them what it sees from
// real nodes. The broker does not see their connections, so the simulator publishes their wills itself. A record counts as
// shipped once it is published: a broker may lose it after the PUBACK too.
type simulator struct {
	t      testing.TB
	broker string
	rejoin time.Duration // the nodes reconnect at random within this time after the broker has returned

	mu    sync.Mutex // guards the nodes too
	nodes map[string]*simNode
	out   *mqtt.Client // nil while the broker is down
}

// add returns a node that is not started yet.
func (s *simulator) add(name string) *simNode {
	n := &simNode{sim: s, name: name, db: record.DatabaseID(name), number: len(s.nodes)}
	s.nodes[name] = n
	return n
}

// checkPolls returns an error unless each node has been polled that many times.
func (s *simulator) checkPolls(least int) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, n := range s.nodes {
		if n.polls < least {
			return fmt.Errorf("%s got %d polls, want %d", n.name, n.polls, least)
		}
	}
	return nil
}

// run connects whenever it has no connection, until ctx ends.
func (s *simulator) run(ctx context.Context) {
	for retry.Sleep(ctx, 100*time.Millisecond) {
		s.session(ctx)
	}
}

func (s *simulator) session(ctx context.Context) {
	requests := mqtt.Subscription{Filters: []string{record.Topics{}.SyncFilter("")}}
	in, err := mqtt.Subscribe(ctx, clientOptions(s.broker, "simulator-in"), requests)
	if err != nil {
		return
	}
	defer in.Close()

	o := clientOptions(s.broker, "simulator")
	o.Limits.InFlight = 1024
	out, err := mqtt.Dial(ctx, o)
	if err != nil {
		return
	}
	defer out.Close()

	s.setConnection(out)
	defer s.setConnection(nil)

	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case m := <-in.C():
			s.receive(m)
			m.Ack()
		case now := <-ticker.C:
			s.tick(now)
		case <-in.Lost():
			return
		case <-out.Lost():
			return
		case <-ctx.Done():
			return
		}
	}
}

func (s *simulator) setConnection(out *mqtt.Client) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.out = out
	for _, n := range s.nodes {
		n.online, n.connectAt = false, time.Now().Add(rand.N(s.rejoin))
	}
}

func (s *simulator) tick(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, n := range s.nodes {
		n.tick(now)
	}
}

// receive passes a sync request to the nodes that the broker would deliver it to.
func (s *simulator) receive(m mqtt.Message) {
	if record.IsAccessProbe(m.Payload) {
		return
	}
	topic, topicErr := record.Topics{}.Parse(m.Topic)
	request, err := control.ParseSync(m.Payload)
	if err := cmp.Or(topicErr, err); err != nil {
		s.t.Errorf("sync request on %s: %v", m.Topic, err)
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if topic.Kind == record.SyncTopic {
		for _, n := range s.nodes {
			n.answer(&request, topic.Part)
		}
	} else if n := s.nodes[topic.Node]; n != nil {
		n.answer(&request, request.Part)
	}
}

// simNode is a node of the default tenant that keeps its events in memory, also while it is stopped.
type simNode struct {
	sim      *simulator
	name, db string
	number   int

	runs      []*simRun // too few to fill a page of heads
	shipSeq   int64
	confirmed [record.Partitions]int64
	polls     int

	running, online             bool
	connectAt, headsAt, stateAt time.Time
	willSeq, stateSeq           int64                    // shipSeq at the start of the session, and in the last state
	announced                   int64                    // shipSeq at the last unrequested heads
	headsEnd                    [record.Partitions]int64 // where the last heads of each partition ended
}

// simRun is a run with one branch.
type simRun struct {
	head   control.Head // EventLSN is the last shipped event
	part   int
	events [][]byte // encoded; the index is the LSN minus 1
}

// start does nothing if the node is running.
func (n *simNode) start() {
	n.sim.mu.Lock()
	defer n.sim.mu.Unlock()

	if !n.running {
		n.running, n.connectAt = true, time.Time{}
		n.announced, n.headsEnd = n.shipSeq, [record.Partitions]int64{}
		n.tick(time.Now())
	}
}

// stop ends the node with its last heads and state, or only with its will if it is killed.
func (n *simNode) stop(killed bool) {
	n.sim.mu.Lock()
	defer n.sim.mu.Unlock()

	if n.online && killed {
		n.publishState(false, n.willSeq, true)
	} else if n.online {
		n.announceHeads()
		n.publishState(false, n.shipSeq, true, n.unconfirmed()...)
	}
	n.running, n.online = false, false
}

// unconfirmed returns the last event of each run whose last shipment the fold has not confirmed.
func (n *simNode) unconfirmed() (last []control.LastEvent) {
	for _, r := range n.runs {
		if r.head.ShipSeq > n.confirmed[r.part] {
			last = append(last, control.LastEvent{Branch: r.head.Branch, LSN: r.head.EventLSN})
		}
	}
	return last
}

// give takes the step that emitInput would take.
func (n *simNode) give(in scaleInput) {
	n.sim.mu.Lock()
	defer n.sim.mu.Unlock()

	r := n.run(in.run)
	if r == nil {
		r = &simRun{
			head: control.Head{Run: in.run, Branch: fmt.Sprintf("01%020d%04d", n.number, len(n.runs)), Gen: 1, Epoch: simEpoch, Live: true},
			part: record.Partition(record.DefaultTenant, in.run),
		}
		n.runs = append(n.runs, r)
		n.emit(r, record.TypeRunStarted, in.id, runStartedData)
	}

	n.emit(r, scaleEventType, in.id, in.data)
	n.ship()
}

func (n *simNode) run(name string) *simRun {
	if i := slices.IndexFunc(n.runs, func(r *simRun) bool { return r.head.Run == name }); i >= 0 {
		return n.runs[i]
	}
	return nil
}

func (n *simNode) emit(r *simRun, typ, input, data string) {
	last, now := int64(len(r.events)), time.Now().UnixMicro()
	e := record.Record{
		Node: n.name, DB: n.db, Key: record.BranchKey{Tenant: record.DefaultTenant, Run: r.head.Run, Branch: r.head.Branch},
		LSN: last + 1, PrevLSN: last, Gen: 1, Epoch: simEpoch, Step: last,
		Kind: record.Event, Type: typ, Data: []byte(data), Occurred: now, Recorded: now, Correlation: input, Causation: input,
	}
	r.events = append(r.events, e.AppendCloudEvent(nil))
}

// ship publishes the pending events, as one shipment for each run.
func (n *simNode) ship() {
	for _, r := range n.runs {
		pending := r.events[r.head.EventLSN:]
		if !n.online || len(pending) == 0 {
			continue
		}

		for _, e := range pending {
			n.sim.out.Publish(record.Topics{}.Events(record.DefaultTenant, n.name, r.head.Run), false, e)
		}
		n.shipSeq++
		r.head.EventLSN, r.head.ShipSeq = int64(len(r.events)), n.shipSeq
	}
}

// tick does what a node does without a request.
func (n *simNode) tick(now time.Time) {
	if n.running && !n.online && n.sim.out != nil && !now.Before(n.connectAt) {
		n.online, n.willSeq = true, n.shipSeq
		n.headsAt, n.stateAt = now.Add(simHeadsInterval), now.Add(simStateInterval)
		n.publishState(true, n.shipSeq, true)
		n.ship()
	}

	if n.online && now.After(n.headsAt) {
		n.headsAt = now.Add(simHeadsInterval)
		n.announceHeads()
	}
	if n.online && now.After(n.stateAt) && n.shipSeq != n.stateSeq {
		n.stateAt = now.Add(simStateInterval)
		n.publishState(true, n.shipSeq, true)
	}
}

func (n *simNode) publishState(online bool, shipSeq int64, retain bool, last ...control.LastEvent) {
	b := control.Birth{
		Node: n.name, Instance: n.db, DB: n.db, Session: n.db, Epoch: simEpoch, FirstEpoch: simEpoch,
		ShipSeq: shipSeq, Online: online, Tenants: []string{record.DefaultTenant}, Direct: true, Last: last,
	}
	n.stateSeq = shipSeq
	n.sim.out.Publish(record.Topics{}.NodeState(n.name), retain, b.Append(nil))
}

// announceHeads sends the heads of each partition with a shipment since the last call.
func (n *simNode) announceHeads() {
	for _, r := range n.runs {
		if r.head.ShipSeq > n.announced {
			n.sendHeads(r.part, cmp.Or(n.headsEnd[r.part], n.announced), true)
		}
	}
	n.announced = n.shipSeq
}

// answer serves a sync request about a partition, by the rules of docs/reference/wire-protocol.md.
func (n *simNode) answer(m *control.Sync, part int) {
	if !n.online {
		return
	}

	if m.Announce {
		n.publishState(true, n.shipSeq, false)
	}
	if slices.Contains(m.Probe, n.name) {
		n.publishHeads(part, control.Heads{After: n.shipSeq, Probe: true})
	}
	n.storeConfirmation(m)

	switch {
	case !m.WantsHeads(n.name):
		for _, g := range m.Ranges {
			n.resend(m.Fold, g)
		}
	case m.Check != 0:
		for _, part := range m.CheckedParts() {
			n.sendHeads(part, n.confirmed[part], n.confirmed[part] > 0)
		}
	default:
		i := slices.IndexFunc(m.After, func(c control.Cursor) bool { return c.Node == n.name && c.DB == n.db && c.Epoch == simEpoch })
		if i < 0 {
			n.sendHeads(part, 0, false)
		} else {
			n.sendHeads(part, m.After[i].Seq, true)
		}
	}
}

// storeConfirmation keeps the node's entry of a poll. An entry for another database or epoch confirms nothing.
func (n *simNode) storeConfirmation(m *control.Sync) {
	for _, c := range m.Confirmed {
		if c.Node != n.name {
			continue
		}

		n.polls++
		for i, seq := range c.Seqs {
			if c.DB != n.db || c.Epoch != simEpoch {
				seq = 0
			}
			if seq != control.Unchanged {
				n.confirmed[m.Consumes.Parts[i]] = seq
			}
		}
	}
}

// sendHeads lists a partition's shipments after a cursor. A fold without a cursor gets a reply even if there are none.
func (n *simNode) sendHeads(part int, after int64, hasCursor bool) {
	h := control.Heads{After: after}
	for _, r := range n.runs {
		if r.part == part && r.head.ShipSeq > after {
			h.Runs = append(h.Runs, r.head)
		}
	}

	if len(h.Runs) > 0 || !hasCursor && n.shipSeq > 0 {
		n.headsEnd[part] = n.shipSeq
		n.publishHeads(part, h)
	}
}

func (n *simNode) publishHeads(part int, h control.Heads) {
	h.Node, h.DB, h.Epoch, h.Seq = n.name, n.db, simEpoch, n.shipSeq
	n.sim.out.Publish(record.Topics{}.Heads(record.DefaultTenant, part, n.name), false, h.Append(nil))
}

func (n *simNode) resend(fold string, g control.Range) {
	if g.Node != n.name {
		return
	}
	r := n.run(g.Run)
	if r == nil || g.Mark || g.To > r.head.EventLSN {
		n.sim.t.Errorf("the fold requests a mark, or an event that was not shipped: %+v", g)
		return
	}

	topic := record.Topics{}.Resend(record.DefaultTenant, fold, n.name, g.Run)
	for _, e := range r.events[g.From-1 : g.To] {
		n.sim.out.Publish(topic, false, e)
	}
	answered := control.Answered{Branch: g.Branch, From: g.From, To: g.To}
	n.sim.out.Publish(topic, false, answered.Append(nil))
}
