package llm

import (
	"cmp"
	"context"
	"iter"
	"regexp"
	"slices"
)

// probeTokens limits the reply to a probe, unless the file has a limit, which may be what the server refuses. It leaves room
// for a short tool call, because some servers fail on one that is cut off.
const probeTokens = 256

// attempt is one step's effort to get a reply.
type attempt struct {
	*Agent
	history history // as last accepted by the server, so possibly simplified
	tools   toolset // likewise
	score   int     // see suspectScore
	usage   Usage   // of all requests, including probes
}

func (a *Agent) newAttempt(h history, tools toolset, lastError string) *attempt {
	return &attempt{Agent: a, history: h, tools: tools, score: scoreIn(lastError)}
}

// run returns a reply, or a failure whose cause says what to do: wait if it is unavailable, pause if it is misconfigured,
// and otherwise fail the input.
func (t *attempt) run(ctx context.Context) (r *reply, f *failure) {
	if t.score < suspectScore {
		if r, f = t.send(ctx, t.history); f.is(faulty) {
			t.score++
			return nil, f.as(unavailable)
		}
	} else {
		if f := t.checkServer(ctx); f != nil { // probe first, because the real request may crash the server
			return nil, f
		}
		r, f = t.confirmedSend(ctx, t.history)
	}
	if f.dependsOnContent() {
		first := f
		if r, f = t.recover(ctx, first); !f.is(misconfigured) && !f.is(unavailable) { // these have their own reports
			t.warn("recover", "the model server refused a request; tried simpler ones", "err", first)
		}
	}
	if f.is(noReply) {
		return nil, t.countNoReply(f)
	}
	return r, f
}

// recover looks for a request that the server accepts, and changes as little as it can.
func (t *attempt) recover(ctx context.Context, first *failure) (r *reply, f *failure) {
	base, f := t.history, first
	if first.cause != overflow {
		plain := base.plain()
		if r, f = t.confirmedSend(ctx, plain); !f.dependsOnContent() {
			return r, f
		}
		if f.cause == overflow {
			base = plain
		}
	}
	if f.cause != overflow {
		before := slices.Clone(t.tools)
		if f := t.checkServer(ctx); f != nil {
			return nil, f
		}
		if first.cause == rejected || !slices.Equal(before, t.tools) { // the refusal may have ended before the probe
			if r, f = t.confirmedSend(ctx, base); !f.dependsOnContent() {
				return r, f
			}
		}
	}
	for h := range simplifications(base, f.cause == overflow) {
		if r, f = t.confirmedSend(ctx, h); !f.dependsOnContent() {
			if f == nil {
				t.warn("simplify", "removed a part of a conversation that the model server refused", "err", first)
			}
			return r, f
		}
	}
	if f := t.checkServer(ctx); f != nil { // the server may have broken meanwhile, or the context is too small for any input
		return nil, f
	}
	return nil, first
}

// simplifications yields variants of a history that the server refuses, those that lose the least first.
func simplifications(h history, isTooLong bool) iter.Seq[history] {
	return func(yield func(history) bool) {
		shortest := h
		for {
			next := shortest.trimmed(shortest.size() / 2)
			if next.size() >= shortest.size() && isTooLong {
				next = shortest.withShorterResults()
			}
			if next.size() >= shortest.size() {
				break
			}
			if shortest = next; !yield(shortest) {
				return
			}
		}
		if len(h.last().lastCalls()) == 0 {
			return
		}
		if isTooLong {
			_ = yield(shortest.flattened()) && yield(shortest.withoutResults().flattened())
		} else {
			_ = yield(h.withoutResults()) && yield(h.flattened()) && yield(shortest.withoutResults().flattened())
		}
	}
}

// confirmedSend is like send, but confirms a server error.
func (t *attempt) confirmedSend(ctx context.Context, h history) (r *reply, f *failure) {
	f = t.confirm(ctx, func() (f *failure) {
		r, f = t.send(ctx, h)
		return f
	})
	return r, f
}

// send sends a history, and keeps it if the server accepts it.
func (t *attempt) send(ctx context.Context, h history) (*reply, *failure) {
	r, f := t.client.complete(ctx, request{h, t.tools, t.file.maxTokens})
	if f == nil {
		t.history = h
		t.usage.add(r.usage)
	}
	return r, f
}

// probe sends a trivial conversation with the given tools, and discards the reply.
func (t *attempt) probe(ctx context.Context, tools toolset) *failure {
	r, f := t.client.complete(ctx, request{history{{User: "Reply with OK."}}, tools, cmp.Or(t.file.maxTokens, probeTokens)})
	if f == nil {
		t.usage.add(r.usage)
	} else if f.cause == rejected && probeCutOff.MatchString(f.text) {
		return nil
	}
	return f
}

// confirmedProbe is like probe, but confirms a server error.
func (t *attempt) confirmedProbe(ctx context.Context, tools toolset) *failure {
	return t.confirm(ctx, func() *failure { return t.probe(ctx, tools) })
}

// probeCutOff matches the error by which some servers report that a reasoning model has used up probeTokens.
var probeCutOff = regexp.MustCompile(`(?i)output limit was reached`)

// checkServer returns nil if the server accepts a trivial conversation. If it refuses single tools, they are simplified or
// withdrawn. The cause of a failure is unavailable or misconfigured.
func (t *attempt) checkServer(ctx context.Context) *failure {
	f := t.probe(ctx, t.tools)
	if f.dependsOnContent() && f.cause != overflow && len(t.tools) > 0 {
		if bare := t.probe(ctx, nil); bare != nil {
			f = bare
		} else if f = t.replaceRefusedTools(ctx, f); f.dependsOnContent() {
			f = f.as(misconfigured)
			f.hint = "the server works without tools; use a model that supports them, start llama-server with --jinja, or list fewer tools"
		}
	}
	return t.blameServer(f)
}

// blameServer converts the failure of a probe, which no conversation has caused, to unavailable or misconfigured.
func (t *attempt) blameServer(f *failure) *failure {
	switch {
	case f == nil, f.cause == unavailable:
		return f
	case f.cause == faulty, f.cause == noReply:
		t.score = min(t.score, suspectScore) // the server is unreliable, so the confirmations so far prove nothing
		return f.as(unavailable)
	}
	return f.as(misconfigured)
}

// replaceRefusedTools replaces t.tools by a set that the server accepts, if it can find one that is not empty.
func (t *attempt) replaceRefusedTools(ctx context.Context, refusal *failure) *failure {
	// Confirmations take many requests, so the search does without them, and only its findings are confirmed.
	found, f := acceptedTools(ctx, t.tools, t.probe)
	if f != nil {
		return f
	}
	if len(found) == 0 {
		return t.confirmedProbe(ctx, t.tools)
	}
	var accepted toolset
	for _, tool := range t.tools {
		form := toolset{tool}
		if found.find(tool.alias) != tool {
			if form, f = acceptedTools(ctx, form, t.confirmedProbe); f != nil {
				return f
			}
		}
		accepted = append(accepted, form...)
	}
	if f := t.confirmedProbe(ctx, accepted); f != nil {
		return f
	}
	for _, tool := range t.tools {
		if replacement := accepted.find(tool.alias); replacement != tool {
			t.catalog.replace(tool, replacement)
			t.log.Warn("the model server refuses a tool; simplified its schema or withdrew it", "tool", tool.name, "withdrawn", replacement == nil, "err", refusal)
		}
	}
	t.tools = accepted
	return nil
}

// acceptedTools bisects tools, and returns each in the most detailed form that passes the probe.
func acceptedTools(ctx context.Context, tools toolset, probe func(context.Context, toolset) *failure) (toolset, *failure) {
	variants := []toolset{tools}
	if len(tools) == 1 {
		for _, form := range tools[0].simplerForms() {
			variants = append(variants, toolset{form})
		}
	}
	for _, variant := range variants {
		if f := probe(ctx, variant); !f.dependsOnContent() {
			return variant, f
		}
	}
	if len(tools) == 1 {
		return nil, nil
	}
	left, f := acceptedTools(ctx, tools[:len(tools)/2], probe)
	if f != nil {
		return nil, f
	}
	right, f := acceptedTools(ctx, tools[len(tools)/2:], probe)
	return slices.Concat(left, right), f
}
