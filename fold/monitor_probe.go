package fold

import (
	"slices"

	"postrider/internal/record/control"
)

// If a broker acknowledges and drops a node's events and heads, the fold sees no gap. It therefore probes the nodes
// that are announced as online: they must reply on the heads topic even with nothing to report. Any heads count as the
// answer, so a source is probed only if none have arrived since its node came online or announced a higher ship
// sequence, or for a long time. 0.1.0 nodes do not know probes, and nodes without runs have no tenant to be probed in.

// These durations are in ticks of the monitor.
const (
	probeRetry      = 4   // between probes
	silentAfter     = 24  // without an answer
	silentRetry     = 12  // between the probes of a silent source
	idleProbe       = 600 // without any heads
	recoveryOverlap = 4   // for which a source that answers again still counts as silent, so that its heads can arrive
)

// probeState tracks one source whose node is online.
type probeState struct {
	heardSeq int64        // greatest ship sequence in heads since the node came online; -1 if there were none
	heardAt  int          // the tick of the last heads
	waited   overdueTicks // for an answer
	ticks    int          // since an answer has been due
}

// prober decides which sources to probe, and which are silent. It does no I/O.
type prober struct {
	scope  scope
	now    int                      // ticks since the connection began
	states map[string]control.Birth // by node, as received on this connection; without Tenants
	online map[nodeTenant]*probeState
	silent map[nodeTenant]int64 // with the node's ship sequence
}

// connected starts again for a new connection, on which the broker sends the retained states. Silent sources stay
// silent.
func (p *prober) connected(stored alarmTable) {
	*p = prober{
		scope:  p.scope,
		states: map[string]control.Birth{},
		online: map[nodeTenant]*probeState{},
		silent: map[nodeTenant]int64{},
	}
	for key, row := range stored {
		if key.kind == silentAlarm {
			p.silent[key.nodeTenant] = row.shipSeq
		}
	}
}

// state records a birth or a will.
func (p *prober) state(b control.Birth) {
	old := p.states[b.Node]
	if old.Online && !b.Online && b.DB != old.DB { // the will of a database that has been replaced
		return
	}

	if old.Online && (!b.Online || b.DB != old.DB || b.Epoch != old.Epoch || b.Instance != old.Instance) {
		for src, s := range p.online {
			if src.node == b.Node && s.heardSeq >= max(old.ShipSeq, b.ShipSeq) { // no shipment is unaccounted for
				delete(p.silent, src)
			}
		}
		p.dropSources(b.Node)
	}

	for _, tenant := range b.Tenants { // a long list arrives in several messages
		src := nodeTenant{b.Node, tenant}
		if b.Online && b.DB != "" && p.scope.hasTenant(tenant) && p.online[src] == nil {
			p.online[src] = &probeState{heardSeq: -1}
		}
	}

	b.Tenants, b.Public = nil, nil
	p.states[b.Node] = b
}

// stateDeleted records that a node's retained state was deleted at the broker.
func (p *prober) stateDeleted(node string) {
	p.dropSources(node)
	p.states[node] = control.Birth{Node: node}
}

func (p *prober) dropSources(node string) {
	for src := range p.online {
		if src.node == node {
			delete(p.online, src)
		}
	}
}

// heads records an answer. It reports whether it is the first one from a silent source.
func (p *prober) heads(tenant string, h *control.Heads) (recovered bool) {
	src := nodeTenant{h.Node, tenant}
	s := p.online[src]
	if s == nil || h.DB != p.states[h.Node].DB {
		return false
	}

	_, silent := p.silent[src]
	recovered = silent && (s.ticks > 0 || s.heardSeq < 0)

	// Heads prove that the topic works now, so they cover every shipment announced so far, whatever range they list.
	*s = probeState{heardSeq: max(s.heardSeq, h.Seq, p.states[h.Node].ShipSeq), heardAt: p.now}
	return recovered
}

// idleTicks returns the number of ticks that can pass before the one in which a source is due for a probe, but at most
// limit.
func (p *prober) idleTicks(limit int) int {
	if len(p.silent) > 0 {
		return 0
	}

	for src, s := range p.online {
		if s.heardSeq < p.states[src.node].ShipSeq {
			return 0
		}
		limit = min(limit, s.heardAt+idleProbe-p.now-1)
	}
	return max(limit, 0)
}

// tick advances the time, and returns the nodes to probe in each tenant.
func (p *prober) tick(seen *activity) (probes map[string][]string) {
	p.now++

	p.clearSilent()

	for src, s := range p.online {
		shipSeq := p.states[src.node].ShipSeq
		if s.heardSeq >= shipSeq && p.now-s.heardAt < idleProbe {
			continue
		}

		s.ticks++
		s.waited.tick(seen.catchingUp || seen.events[src]) // the answer may be queued behind these events
		interval := probeRetry
		if _, silent := p.silent[src]; silent || s.waited.reached(silentAfter) {
			p.silent[src] = shipSeq
		}

		if s.waited.reached(silentAfter) {
			interval = silentRetry
		}
		// All sources are probed on the same ticks, so that they share messages.
		if s.ticks >= probeRetry/2 && p.now%interval == 0 {
			if probes == nil {
				probes = map[string][]string{}
			}
			probes[src.tenant] = append(probes[src.tenant], src.node)
		}
	}

	for _, nodes := range probes {
		slices.Sort(nodes)
	}
	return probes
}

// clearSilent removes the silent sources that have answered again or are no longer announced.
func (p *prober) clearSilent() {
	for src := range p.silent {
		state, known := p.states[src.node]
		s := p.online[src]
		if known && !state.Online && state.DB != "" { // what it shipped is still missing
			continue
		}

		gone := s == nil && (known && !state.Online || p.now >= silentAfter)
		recovered := s != nil && s.heardSeq >= 0 && s.ticks == 0 && p.now-s.heardAt >= recoveryOverlap
		if gone || recovered {
			delete(p.silent, src)
		}
	}
}
