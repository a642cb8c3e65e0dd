package relay

import (
	"context"
	"sync/atomic"

	"postrider/internal/mqtt"
	"postrider/internal/record/ingress"
	"postrider/internal/setup"
)

// retainedGate decides who gets the retained messages that follow a SUBSCRIBE. It is closed until the end of the queue: a
// retained message before that belongs to an earlier SUBSCRIBE, and the next one brings its current value.
//
// A rule is recorded as served only after its retained messages are committed, so a crash repeats them and loses none.
type retainedGate struct {
	// requested is true once the SUBACK that announces the retained messages has arrived on this connection.
	requested atomic.Bool
	// uncommitted counts the retained messages of this connection whose inputs are not stored yet.
	uncommitted atomic.Int64

	guard
	opened bool
	// served has the rules that were served when the gate opened, so that a new rule also gets a message that comes late.
	served []ingress.Rule

	// taken has the topics whose retained message is committed, until the new rules are recorded as served. A lost
	// connection then repeats nothing.
	taken map[string]bool
}

func (g *retainedGate) close() {
	g.requested.Store(false)
	g.uncommitted.Store(0)
	g.update(func() { g.opened = false })
}

func (g *retainedGate) open(served []ingress.Rule) {
	g.update(func() {
		if g.opened, g.served = true, served; g.taken == nil {
			g.taken = map[string]bool{}
		}
	})
}

func (g *retainedGate) isOpen() (opened bool) {
	g.update(func() { opened = g.opened })
	return opened
}

func (g *retainedGate) committed(topics []string) {
	g.uncommitted.Add(-int64(len(topics)))
	g.update(func() {
		for i := 0; i < len(topics) && g.taken != nil; i++ {
			g.taken[topics[i]] = true
		}
	})
}

func (g *retainedGate) forgetTaken() { g.update(func() { g.taken = nil }) }

// decodeRetained returns the inputs for a retained message.
func (v *Receiver) decodeRetained(m mqtt.Message) []ingress.Inbound {
	g := &v.retained
	g.mu.Lock()
	defer g.mu.Unlock()

	switch {
	case !g.opened:
		return nil
	case g.taken[m.Topic]:
		return v.ingress.DecodeStored(m.Topic, m.Payload, m.Size, v.recipients)
	}
	return v.ingress.DecodeStored(m.Topic, m.Payload, m.Size, g.served)
}

// retainedLeft reports whether consume, which must have returned, has left the input of a retained message unstored.
func (v *Receiver) retainedLeft(conn *mqtt.Subscriber) bool {
	for range len(conn.C()) {
		if m := <-conn.C(); m.Retained && len(v.decodeRetained(m)) > 0 {
			return true
		}
	}
	return v.retained.uncommitted.Load() > 0
}

func (v *Receiver) hasNewRecipients() bool { return len(without(v.recipients, v.stored.served())) > 0 }

// recordServed records that all rules have had their retained messages.
func (v *Receiver) recordServed(ctx context.Context) error {
	err := v.stored.change(ctx, func(s *setup.Session) { s.Served = sessionRules(v.recipients) })
	if err == nil {
		v.retained.forgetTaken()
	}
	return err
}

// sessionCreated makes all rules new. It runs before the SUBSCRIBE, because the next connection finds the session present.
func (v *Receiver) sessionCreated(ctx context.Context) error {
	if (v.granted || len(v.stored.served()) > 0) && v.throttle.Allow("session lost") {
		v.log.Warn("the broker lost the node's persistent session; inputs sent while it was disconnected are lost")
	}

	v.retained.forgetTaken()
	return v.stored.change(ctx, func(s *setup.Session) { s.Served = nil })
}
