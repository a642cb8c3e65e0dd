package llm

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"time"
)

const (
	// maxRequests limits the requests of one turn, across all retries of its step. Requests that meet an outage do not count.
	maxRequests = 20

	// spareRequests is the part of that budget that a search leaves for the requests after it.
	spareRequests = 2

	// probeTokens limits the reply to a probe, unless the file has a limit, which may be what the server refuses. It leaves
	// room for a short tool call, because some servers fail on one that is cut off.
	probeTokens = 256

	// confirmInterval spaces the requests that confirm a refusal, so that they outlast a brief fault.
	confirmInterval = time.Second
)

// A fault does not show whether the request caused it. So the step is retried as in an outage, and a probe follows some of the
// faults. If a probe fails too, the count goes back. The intervals are uneven, so that a load balancer that rotates through
// working and broken servers cannot fail every request and pass every probe.
var probeAfterFaults = []int{2, 3, suspectFaults, maxFaults}

const (
	// After suspectFaults faults, the tools are probed. If the last fault was a timeout, which is slow and may be
	// billed in full, the input fails instead.
	suspectFaults = 5

	// After maxFaults faults, the input fails.
	maxFaults = 8

	// A conversation that crashes or blocks the server makes the probes fail too, so it would be retried forever. The input
	// therefore also fails after this many faults, or maxFaults timeouts, whatever the probes have shown in between.
	maxFaultsWithOutages = 30
)

// attempt is the effort to get the reply of one turn. It outlives the retries of its step, but only in memory, because a
// failed step commits nothing.
type attempt struct {
	*Agent

	// history is the form of the conversation to send.
	history history

	// whole is the complete conversation if history is a simplification of it, and otherwise nil.
	whole history

	// note is sent to the model, but is not a part of the history.
	note string

	tools toolset

	// usage is the total of all requests, including probes.
	usage Usage

	// hasCalled means that a tool was called for this input.
	hasCalled bool

	// doubted means that a doubtful reply was discarded, so the next reply is final.
	doubted bool

	// unstreamed means that requests do not stream, because of a doubtful reply.
	unstreamed bool

	// requests is counted against maxRequests.
	requests int

	// settled is the number of requests before the last probe that worked. The later ones may turn out to have met an
	// outage, and then do not count.
	settled int

	// faults counts the conversation's faults while probes worked. An outage lowers it again.
	faults int

	// last is the latest fault or refusal of the conversation. Probes do not set it.
	last *failure

	// refusal is why the conversation is being simplified.
	refusal *failure

	// forms lists the simplifications that remain to be tried.
	forms []history

	// allFaults and timeouts count the conversation's faults and timeouts. An outage does not lower them.
	allFaults, timeouts int

	// testServer, testTools and giveUp say what comes before the next request, in this order.
	testServer, testTools, giveUp bool

	// probed has the results of probeTools, so that an interrupted search can start again at no cost.
	probed map[[sha256.Size]byte]*failure
}

// save keeps the attempt for the retry of its step. It drops those whose steps were not retried, as after a rewind.
func (t *attempt) save(step string) {
	t.attempts.Range(func(id, other any) bool {
		if time.Since(other.(savedAttempt).at) > time.Hour {
			t.attempts.Delete(id)
		}
		return true
	})
	t.attempts.Store(step, savedAttempt{t, time.Now()})
}

type savedAttempt struct {
	*attempt
	at time.Time
}

// run returns a reply, or a failure whose cause says what to do: wait and run again if it is unavailable, pause if it is
// misconfigured, and otherwise fail the input.
func (t *attempt) run(ctx context.Context) (*reply, *failure) {
	for {
		if f := t.runTests(ctx); f != nil {
			return nil, f
		}
		if t.giveUp {
			return nil, t.last
		}

		var d dialect
		if t.last.isFault() && t.last.inStream { // some errors occur only in a stream, and Ollama reports others only without
			d = noStream
		}
		r, f := t.ask(ctx, t.history, d)
		if f.is(rejected) && d != 0 { // some models only stream
			f = f.as(faulty)
		}

		switch {
		case f.isFault():
			t.last, t.faults, t.allFaults = f, t.faults+1, t.allFaults+1
			if f.is(timedOut) {
				t.timeouts++
			}
			t.giveUp = t.faults >= maxFaults || f.is(timedOut) && t.faults >= suspectFaults || t.failsAcrossOutages()
			t.testServer = t.giveUp || slices.Contains(probeAfterFaults, t.faults)
			t.testTools = !t.giveUp && t.faults == suspectFaults
			return nil, f.as(unavailable)
		case f.isRefusal():
			t.last = f
			t.simplify()
		case f == nil && t.whole != nil:
			return t.confirmRefusal(ctx, r), nil
		default:
			return r, f
		}
	}
}

func (t *attempt) failsAcrossOutages() bool {
	return t.allFaults >= maxFaultsWithOutages || t.timeouts >= maxFaults
}

// ask sends a form of the conversation. Once in a turn, it discards a doubtful reply and asks again without streaming.
func (t *attempt) ask(ctx context.Context, h history, d dialect) (*reply, *failure) {
	if t.note != "" {
		h = h.withNote(t.note)
	}
	req := request{history: h, tools: t.tools, maxTokens: t.file.maxTokens, hasCalled: t.hasCalled}

	if !t.doubted {
		r, f := t.send(ctx, req, d)
		if f != nil {
			return nil, f
		}
		doubt := r.doubt(t.tools)
		if doubt == "" {
			return r, nil
		}
		t.warn("doubt", "discarded a doubtful reply of the model; asking again without streaming", "reason", doubt)
		t.fallBackFromStream()
	}

	if t.unstreamed {
		// Some models only stream, and some proxies do not wait for a whole reply.
		r, f := t.send(ctx, req, noStream)
		if t.unstreamed = !f.is(rejected) && !f.is(timedOut); !f.is(rejected) {
			return r, f
		}
	}
	return t.send(ctx, req, d)
}

func (t *attempt) fallBackFromStream() {
	t.doubted, t.unstreamed = true, !t.client.dialect().has(noStream)
}

// confirmRefusal takes the reply to a simplified conversation, and returns the reply to use. The refusal may have been
// temporary, so the simplification is kept only if the whole conversation is refused again. A refusal without a reason that
// would cost text must recur for the rest of the budget.
func (t *attempt) confirmRefusal(ctx context.Context, simplified *reply) *reply {
	onceIsEnough := t.refusal.is(overflow) || t.history.plain().size() == t.whole.plain().size()
	for confirmed := false; !confirmed || !onceIsEnough; confirmed = true {
		if confirmed {
			t.wait(ctx, confirmInterval) // the request fails if ctx has ended
		}
		r, f := t.ask(ctx, t.whole, 0)
		if f.isRefusal() {
			continue
		}

		if !confirmed || !f.is(exhausted) {
			t.history = t.whole
		}
		return cmp.Or(r, simplified)
	}
	return simplified
}

func (t *attempt) runTests(ctx context.Context) *failure {
	if t.testServer {
		if f := t.checkServer(ctx); f != nil {
			return f
		}
		t.testServer, t.settled = false, t.requests-1
	}
	if t.testTools {
		if f := t.checkTools(ctx); f != nil {
			return f
		}
		t.testTools, t.probed, t.settled = false, nil, t.requests
	}
	return nil
}

// simplify chooses the form to send after a refusal. Nothing else takes anything out of a conversation.
func (t *attempt) simplify() {
	switch f := t.last; {
	case f.is(overflow) && !t.refusal.is(overflow):
		t.refusal, t.forms = f, t.history.simplifications(true)
	case t.refusal == nil: // the server or a tool may be the cause, and the refusal may have ended before the probe
		t.refusal, t.forms = f, t.history.simplifications(false)
		t.testServer, t.testTools = true, true
		return
	}

	left := maxRequests - spareRequests - t.requests
	if len(t.forms) == 0 || left < 0 { // the server may have broken meanwhile, or its context is too small for any input
		t.testServer, t.testTools, t.giveUp, t.last = true, t.refusal.is(overflow), true, t.refusal
		return
	}
	next := max(len(t.forms)/max(left, 1), 1) - 1 // skips forms if the budget is too small for all
	if t.whole == nil {
		t.whole = t.history
	}
	t.history, t.forms = t.forms[next], t.forms[next+1:]
}

// send makes a request, and repeats it if the server asks for another dialect. Every request passes through here.
func (t *attempt) send(ctx context.Context, req request, extra dialect) (*reply, *failure) {
	for t.requests < maxRequests {
		d := t.client.dialect() | extra
		if !req.hasFormat(t.file, d) {
			d |= noFormat | noStrict // so that no error is blamed on these fields
		} else if !t.file.output.strict {
			d |= noStrict
		}
		r, f := t.client.send(ctx, req, d)
		if !f.is(unavailable) {
			t.requests++
		}
		if f == nil {
			t.usage.add(r.usage)
		}

		wanted := d.askedFor(f)
		if wanted == 0 {
			return r, f
		}
		t.client.learn(wanted, f)
	}
	return nil, cmp.Or(t.last, &failure{text: fmt.Sprintf("no reply in %d requests", maxRequests)}).as(exhausted)
}

// probe sends a trivial conversation with the given tools, and discards the reply.
func (t *attempt) probe(ctx context.Context, tools toolset, d dialect) *failure {
	req := request{history: history{{User: "Reply with OK."}}, tools: tools, maxTokens: cmp.Or(t.file.maxTokens, probeTokens)}
	_, f := t.send(ctx, req, d)
	return f
}

// checkFormat takes the result of a probe, and finds out whether a response_format that has never worked has caused it.
// It returns the result that then applies.
func (t *attempt) checkFormat(ctx context.Context, f *failure) *failure {
	isSuspect := request{}.hasFormat(t.file, t.client.dialect()) && !t.client.hasFormatted.Load()
	if !isSuspect || !f.is(rejected) && !f.is(faulty) {
		return f
	}
	if other := t.probe(ctx, nil, noFormat); other != nil {
		if other.isFault() {
			t.requests-- // an outage
		}
		return f
	}

	if again := t.probe(ctx, nil, 0); !again.is(f.cause) { // the server may just have recovered
		return again
	}
	if t.file.output.isStrict(t.client.dialect()) {
		t.client.learn(noStrict, f)
		return t.checkFormat(ctx, t.probe(ctx, nil, 0))
	}
	t.client.learn(noFormat, f)
	return nil
}

// checkServer returns nil if the server accepts a trivial conversation without tools.
func (t *attempt) checkServer(ctx context.Context) *failure {
	f := t.checkFormat(ctx, t.probe(ctx, nil, 0))
	if f.is(rejected) && slices.Contains([]int{http.StatusBadRequest, http.StatusUnprocessableEntity}, f.status) {
		for _, d := range t.client.untriedDialects() { // the error need not name the field
			if other := t.probe(ctx, nil, d); other == nil {
				t.client.learn(d, f)
				return nil
			} else if !other.is(rejected) {
				return other.ofProbe()
			}
		}
	}

	// These settings have worked, so the page is that of a proxy without a backend, or of a captive portal.
	if f.is(rejected) && f.notJSON && t.client.hasReplied.Load() {
		if t.whole != nil {
			t.history = t.whole
		}
		f, t.whole, t.refusal, t.giveUp = f.as(faulty), nil, nil, false
	}

	if f.isFault() { // an outage, so the faults so far prove nothing
		t.requests, t.faults, t.probed = t.requests-1, min(t.faults, probeAfterFaults[0]), nil
		if t.last.isFault() {
			t.testTools, t.giveUp = false, t.failsAcrossOutages()
		}
		if t.refusal == nil {
			t.requests = t.settled
		}
	}
	return f.ofProbe()
}
