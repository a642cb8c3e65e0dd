package relay

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
)

// A broker's ACL may allow only the named topics, only the legacy topics, or both, and MQTT 3.1.1 does not report a
// denied publish. So the receiver sends probes to the node's own receipts topics, and sees which of them come back. The
// result is assumed to hold for heads and commands too.
//
// The named topic is probed on every connection. The legacy topic is probed only if the named one seems to be denied,
// or a command is for a node of unknown version.
//
// Trying the named topic with real records instead would delay commands and lose best-effort inputs.

const (
	accessProbeWait     = 500 * time.Millisecond  // initial wait for a probe; it doubles while no probe returns
	accessRecheck       = time.Minute             // how often a denied named topic is probed again
	accessTimeout       = 1500 * time.Millisecond // how long messages wait for a decision before they use both topics
	maxProbeDisconnects = 2                       // consecutive disconnects during a probe that count as a denial
	deniedProbePause    = 10 * time.Minute        // how long a topic is not probed after such a denial
	probeIDPart         = 13                      // characters of a probe's ID for the connection, and again for the probe
)

// decision says whether the broker's ACL allows a form of topic.
type decision int

const (
	undecided decision = iota
	allowed
	denied
)

// formAccess is what the probes have shown about one form.
type formAccess struct {
	decision decision
	// askedAt is when a message first waited for the decision, or zero if none has.
	askedAt time.Time
	// returned counts the probes that have come back.
	returned int
	// disconnects counts the consecutive disconnects during a probe. After too many, the form is not probed during pause.
	disconnects int
	pause       cooldown
}

// topicAccess finds out which forms of topic the broker allows for this node.
type topicAccess struct {
	topics record.Topics
	node   string
	log    *slog.Logger

	watched
	forms [2]formAccess
	// nonce is part of each probe of the current connection.
	nonce string
	// awaited is the probe in flight, or nil after it has come back.
	awaited []byte
}

func newTopicAccess(topics record.Topics, node string, log *slog.Logger) *topicAccess {
	return &topicAccess{topics: topics, node: node, log: log, watched: watched{changed: make(chan struct{})}}
}

// await reports whether ok became true before limit or the end of ctx. It calls ok with the lock held.
func (a *topicAccess) await(ctx context.Context, limit <-chan time.Time, ok func() bool) bool {
	for {
		a.mu.Lock()
		done, changed := ok(), a.changed
		a.mu.Unlock()
		if done {
			return true
		}

		select {
		case <-changed:
		case <-limit:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// decision returns the decision on a form. While there is none, callers wait until accessTimeout after the first of
// them.
func (a *topicAccess) decision(ctx context.Context, form topicForm) (d decision) {
	f := &a.forms[form]
	var askedAt time.Time
	a.update(func() {
		d = f.decision
		if d == undecided && f.askedAt.IsZero() {
			f.askedAt = time.Now()
		}
		askedAt = f.askedAt
	})

	if d == undecided {
		a.await(ctx, time.After(accessTimeout-time.Since(askedAt)), func() bool {
			d = f.decision
			return d != undecided
		})
	}
	return d
}

// preferred returns the forms for a reader that reads both: the named one if the broker allows it, the legacy one if it does
// not, and both while there is no decision.
func (a *topicAccess) preferred(ctx context.Context) publishedTo {
	named := a.decision(ctx, namedForm)
	return publishedTo{named: named != denied, legacy: named != allowed}
}

// decide records a decision. The caller holds the lock.
func (a *topicAccess) decide(form topicForm, d decision) {
	f := &a.forms[form]
	if form == namedForm && d == denied && f.decision != denied {
		a.log.Warn("the broker does not allow the topics that name their writer; "+
			"using the legacy topics until its ACL is updated",
			"topic", form.of(a.topics.Receipts(a.node), a.node))
	}

	f.decision = d
	f.askedAt = time.Time{}
}

// startConnection must be called before the first probe of a connection is sent or received.
func (a *topicAccess) startConnection() { a.update(func() { a.nonce = rand.Text()[:probeIDPart] }) }

// newProbe returns the payload of the next probe, and marks it as in flight.
func (a *topicAccess) newProbe() (payload []byte) {
	a.update(func() {
		payload = record.AccessProbe(a.nonce + rand.Text()[:probeIDPart])
		a.awaited = payload
	})
	return payload
}

// received handles a probe that arrived on one of the node's receipts topics. It reports whether the probe was sent on
// the current connection, and not by doctor or before a reconnect.
func (a *topicAccess) received(topic record.Topic, payload []byte) (current bool) {
	if topic.Writer != "" && topic.Writer != a.node {
		return false
	}

	a.update(func() {
		form := formOf(topic)
		a.decide(form, allowed)
		a.forms[form].disconnects = 0
		a.forms[form].returned++
		if bytes.Equal(payload, a.awaited) {
			a.awaited = nil
		}
		current = bytes.Contains(payload, []byte(a.nonce))
	})
	return current
}

// probeLoop probes on one connection from when subscribed is closed until ctx ends.
func (a *topicAccess) probeLoop(ctx context.Context, conn *mqtt.Subscriber, subscribed <-chan struct{}) {
	select {
	case <-subscribed:
	case <-ctx.Done():
		return
	}

	if a.topics.NoLegacy { // there is no choice to make, but the probe also marks the end of the broker's queue
		a.probe(ctx, conn, namedForm, 0)
		<-ctx.Done()
		return
	}

	legacy := &a.forms[legacyForm]
	a.update(func() {
		if legacy.decision != undecided && legacy.pause.remaining() == 0 { // the ACL may have changed
			a.decide(legacyForm, undecided)
		}
	})

	for ctx.Err() == nil && a.check(ctx, conn, namedForm) != allowed {
		retry.Sleep(ctx, accessRecheck)
	}
	if a.await(ctx, nil, func() bool { return !legacy.askedAt.IsZero() }) {
		a.check(ctx, conn, legacyForm)
	}
	<-ctx.Done()
}

// check probes a form until there is a decision or ctx ends. A missing probe may only be late, so the form counts as
// denied only if a later probe of the other form comes back.
func (a *topicAccess) check(ctx context.Context, conn *mqtt.Subscriber, form topicForm) (d decision) {
	f := &a.forms[form]
	if f.pause.remaining() > 0 {
		return denied
	}

	var before int
	a.update(func() { before = f.returned })

	for wait := accessProbeWait; d == undecided && ctx.Err() == nil; wait = min(2*wait, accessRecheck) {
		overtaken := a.overtaken(ctx, conn, form, wait)
		a.update(func() {
			switch {
			case f.returned > before:
				d = allowed
			case overtaken:
				d = denied
				a.decide(form, denied)
			}
		})
	}
	return d
}

// overtaken probes a form, and reports whether its probes are missing although a probe of the other form came back.
func (a *topicAccess) overtaken(ctx context.Context, conn *mqtt.Subscriber, form topicForm, wait time.Duration) bool {
	if a.probe(ctx, conn, form, wait) {
		return false
	}

	other := form.other()
	if a.forms[other].pause.remaining() > 0 || !a.probe(ctx, conn, other, wait) {
		return false
	}

	// Probe once more before a denial, because the subscription may have taken effect only after the first probe.
	return !a.probe(ctx, conn, form, wait) && ctx.Err() == nil
}

// probe publishes a probe and reports whether it came back within wait.
func (a *topicAccess) probe(ctx context.Context, conn *mqtt.Subscriber, form topicForm, wait time.Duration) bool {
	payload := a.newProbe()
	topic := form.of(a.topics.Receipts(a.node), a.node)
	if conn.Err() != nil || ctx.Err() != nil || conn.PublishQoS0(topic, payload) != nil {
		<-ctx.Done() // the session is ending
		return false
	}
	if a.await(ctx, time.After(wait), func() bool { return a.awaited == nil }) {
		return true
	}

	if errors.Is(conn.Err(), mqtt.ErrPeerClosed) && !a.topics.NoLegacy {
		a.update(func() { a.countDisconnect(form) })
	}
	return false
}

// countDisconnect handles a disconnect during a probe, which is how many brokers deny a publish. The caller holds the
// lock.
func (a *topicAccess) countDisconnect(form topicForm) {
	f, other := &a.forms[form], &a.forms[form.other()]
	f.disconnects++

	switch {
	case f.disconnects < maxProbeDisconnects:
	case other.pause.remaining() > 0: // both forms seem to be denied, so the disconnects have another cause
		f.disconnects, other.disconnects = 0, 0
		other.pause.start(0)
		a.decide(form.other(), undecided)
	default:
		f.pause.start(deniedProbePause)
		a.decide(form, denied)
	}
}
