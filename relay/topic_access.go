package relay

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
)

// A broker's ACL may allow only the named topics, only the legacy topics, or both, and MQTT 3.1.1 does not report a denied
// publish. So the receiver sends probes to the node's own receipts topics, and sees which of them come back. The result
// is assumed to hold for heads and commands too.
//
// The named topic is probed on every connection. The legacy topic is probed only if the named one seems to be denied, or
// a command is for a node of unknown version.

const (
	accessProbeWait = 500 * time.Millisecond  // initial wait for a probe; it doubles while no probe returns
	accessRecheck   = time.Minute             // how often a denied named topic is probed again
	accessPatience  = 1500 * time.Millisecond // how long messages wait for a verdict before they are sent on both topics
	maxAccessCuts   = 2                       // consecutive disconnects during a probe that count as a denial
	accessCutPause  = 10 * time.Minute        // how long a topic is not probed after such a denial
)

// topicForm selects the named or the legacy topics.
type topicForm int

const (
	namedForm topicForm = iota
	legacyForm
)

func (f topicForm) other() topicForm { return 1 - f }

// of returns this form of a legacy topic.
func (f topicForm) of(legacy, writer string) string {
	if f == namedForm {
		return record.Named(legacy, writer)
	}
	return legacy
}

func formOf(topic record.Topic) topicForm {
	if topic.Legacy() {
		return legacyForm
	}
	return namedForm
}

type verdict int

const (
	undecided verdict = iota
	allowed
	denied
)

// formAccess is what the probes have shown about one form.
type formAccess struct {
	verdict  verdict
	askedAt  time.Time // when a message first waited for the verdict; zero if none has
	returned int       // probes that have come back
	cuts     int       // consecutive disconnects during a probe
	pause    cooldown
}

// topicAccess finds out which forms of topic the broker allows for this node.
type topicAccess struct {
	topics record.Topics
	node   string
	log    *slog.Logger

	mu      sync.Mutex
	forms   [2]formAccess
	awaited []byte        // the probe in flight; nil after it has come back
	changed chan struct{} // closed and replaced by update
}

func newTopicAccess(topics record.Topics, node string, log *slog.Logger) *topicAccess {
	return &topicAccess{topics: topics, node: node, log: log, changed: make(chan struct{})}
}

func (a *topicAccess) update(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
	close(a.changed)
	a.changed = make(chan struct{})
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

// verdict returns the verdict on a form. While there is none, callers wait until accessPatience after the first of them.
func (a *topicAccess) verdict(ctx context.Context, form topicForm) (v verdict) {
	f := &a.forms[form]
	var askedAt time.Time
	a.update(func() {
		if v = f.verdict; v == undecided && f.askedAt.IsZero() {
			f.askedAt = time.Now()
		}
		askedAt = f.askedAt
	})
	if v == undecided {
		a.await(ctx, time.After(accessPatience-time.Since(askedAt)), func() bool { v = f.verdict; return v != undecided })
	}
	return v
}

// decide records a verdict. The caller holds the lock.
func (a *topicAccess) decide(form topicForm, v verdict) {
	f := &a.forms[form]
	if form == namedForm && v == denied && f.verdict != denied {
		a.log.Warn("the broker does not allow the topics that name their writer; using the legacy topics until its ACL is updated",
			"topic", form.of(a.topics.Receipts(a.node), a.node))
	}
	f.verdict, f.askedAt = v, time.Time{}
}

// received handles a probe that arrived on one of the node's receipts topics.
func (a *topicAccess) received(topic record.Topic, payload []byte) {
	if topic.Writer != "" && topic.Writer != a.node {
		return
	}
	a.update(func() {
		form := formOf(topic)
		a.decide(form, allowed)
		a.forms[form].cuts = 0
		a.forms[form].returned++
		if bytes.Equal(payload, a.awaited) {
			a.awaited = nil
		}
	})
}

// probeLoop probes on one connection until ctx ends.
func (a *topicAccess) probeLoop(ctx context.Context, conn *mqtt.Subscriber) {
	select {
	case <-conn.Subscribed():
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
		if legacy.verdict != undecided && legacy.pause.remaining() == 0 { // the ACL may have changed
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

// check probes a form until there is a verdict or ctx ends. A missing probe may only be late, so the form counts as denied
// only if a later probe of the other form comes back.
func (a *topicAccess) check(ctx context.Context, conn *mqtt.Subscriber, form topicForm) (v verdict) {
	f := &a.forms[form]
	if f.pause.remaining() > 0 {
		return denied
	}
	var before int
	a.update(func() { before = f.returned })
	for wait := accessProbeWait; v == undecided && ctx.Err() == nil; wait = min(2*wait, accessRecheck) {
		// overtaken: this form's probe is missing, but a later one of the other form has come back.
		overtaken := !a.probe(ctx, conn, form, wait) && a.forms[form.other()].pause.remaining() == 0 && a.probe(ctx, conn, form.other(), wait)
		// Probe once more before a denial, because the subscription may have taken effect only after the first probe.
		overtaken = overtaken && !a.probe(ctx, conn, form, wait) && ctx.Err() == nil
		a.update(func() {
			switch {
			case f.returned > before:
				v = allowed
			case overtaken:
				v = denied
				a.decide(form, denied)
			}
		})
	}
	return v
}

// probe publishes a probe and reports whether it came back within wait.
func (a *topicAccess) probe(ctx context.Context, conn *mqtt.Subscriber, form topicForm, wait time.Duration) bool {
	payload := record.AccessProbe(rand.Text())
	a.update(func() { a.awaited = payload })
	if conn.Err() != nil || ctx.Err() != nil || conn.PublishQoS0(form.of(a.topics.Receipts(a.node), a.node), payload) != nil {
		<-ctx.Done() // the session is ending
		return false
	}
	if a.await(ctx, time.After(wait), func() bool { return a.awaited == nil }) {
		return true
	}
	if errors.Is(conn.Err(), mqtt.ErrPeerClosed) && !a.topics.NoLegacy {
		a.update(func() { a.countCut(form) })
	}
	return false
}

// countCut handles a disconnect during a probe, which is how many brokers deny a publish. The caller holds the lock.
func (a *topicAccess) countCut(form topicForm) {
	f, other := &a.forms[form], &a.forms[form.other()]
	switch f.cuts++; {
	case f.cuts < maxAccessCuts:
	case other.pause.remaining() > 0: // both forms seem to be denied, so the disconnects have another cause
		f.cuts, other.cuts = 0, 0
		other.pause.start(0)
		a.decide(form.other(), undecided)
	default:
		f.pause.start(accessCutPause)
		a.decide(form, denied)
	}
}
