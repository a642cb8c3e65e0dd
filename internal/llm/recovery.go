package llm

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"

	"postrider/agent"
)

// A status 500, a timeout or a lost connection is an outage at first. Each adds strikes to the step. At maxStrikes, a probe
// shows whether the server fails for everyone or only for this conversation, which must not hold the other runs.
const (
	maxStrikes     = 5
	noReplyStrikes = 3
)

// strikeCount matches the count in an outage's text. A failed step stores nothing but that text, and gets it back as
// Step.LastError.
var strikeCount = regexp.MustCompile(` \(failure score (\d)\)$`)

// probeTokens limits the reply to a probe, unless the file has a limit, which may be what the server refuses. It leaves room
// for a short tool call, because some servers fail on one that is cut off.
const probeTokens = 256

// attempt is one step's effort to get a reply.
type attempt struct {
	*Agent
	history history // as last accepted by the server, so possibly simplified
	tools   toolset // likewise
	strikes int
	usage   Usage // of all requests, including probes
}

func (a *Agent) newAttempt(h history, tools toolset, lastError string) *attempt {
	t := &attempt{Agent: a, history: h, tools: tools}
	if m := strikeCount.FindStringSubmatch(lastError); m != nil {
		t.strikes, _ = strconv.Atoi(m[1]) // one digit
	}
	return t
}

// run returns a reply, or a failure whose cause says what to do: wait if it is unavailable, pause if it is misconfigured,
// and otherwise give up on the input.
func (t *attempt) run(ctx context.Context) (*reply, *failure) {
	serverWorks := false
	if t.strikes >= maxStrikes { // probe first, because the real request may crash the server
		if f := t.checkServer(ctx); f != nil {
			return nil, f
		}
		serverWorks = true
	}
	r, f := t.ask(ctx, t.history)
	switch {
	case f == nil:
		return r, nil
	case f.cause == faulty && !serverWorks:
		t.strikes++
		return nil, f.as(unavailable)
	case f.cause == noReply && !serverWorks:
		t.strikes += noReplyStrikes
		return nil, f.as(unavailable)
	case !f.dependsOnContent():
		return nil, f
	}
	return t.recover(ctx, f)
}

// recover looks for a request that the server accepts, and changes as little as it can.
func (t *attempt) recover(ctx context.Context, first *failure) (r *reply, f *failure) {
	t.warn("recover", "the model server refused a request; trying simpler ones", "err", first)
	base, f := t.history, first
	if first.cause != overflow {
		plain := base.plain()
		if r, f = t.ask(ctx, plain); !f.dependsOnContent() {
			return r, t.settle(f)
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
		if !slices.Equal(before, t.tools) {
			if r, f = t.ask(ctx, base); !f.dependsOnContent() {
				return r, t.settle(f)
			}
		}
	}
	for h := range simplifications(base, f.cause == overflow) {
		if r, f = t.ask(ctx, h); !f.dependsOnContent() {
			if f == nil {
				t.warn("simplify", "removed a part of a conversation that the model server refused", "err", first)
			}
			return r, t.settle(f)
		}
	}
	if f := t.checkServer(ctx); f != nil { // the server may have broken meanwhile, or the context is too small for any input
		return nil, f
	}
	return nil, first
}

// settle treats a lost connection during recovery like one for the original request.
func (t *attempt) settle(f *failure) *failure {
	if f != nil && f.cause == noReply && t.strikes < maxStrikes {
		t.strikes += noReplyStrikes
		return f.as(unavailable)
	}
	return f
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

// ask sends a history, and keeps it if the server accepts it.
func (t *attempt) ask(ctx context.Context, h history) (*reply, *failure) {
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
	switch {
	case f == nil:
		return nil
	case f.cause == rejected, f.cause == overflow, f.cause == misconfigured, f.cause == oversized:
		return f.as(misconfigured)
	}
	return f.as(unavailable)
}

// replaceRefusedTools replaces t.tools by a set that the server accepts, if it can find one that is not empty.
func (t *attempt) replaceRefusedTools(ctx context.Context, refusal *failure) *failure {
	accepted, f := t.acceptedTools(ctx, t.tools)
	switch {
	case f != nil:
		return f
	case len(accepted) == 0:
		return refusal
	}
	if f := t.probe(ctx, accepted); f != nil {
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

// acceptedTools bisects tools, and returns each in the most detailed form that the server accepts.
func (t *attempt) acceptedTools(ctx context.Context, tools toolset) (toolset, *failure) {
	variants := []toolset{tools}
	if len(tools) == 1 {
		variants = append(variants, toolset{tools[0].simplified()}, toolset{tools[0].bare()})
	}
	for _, variant := range variants {
		if f := t.probe(ctx, variant); !f.dependsOnContent() {
			return variant, f
		}
	}
	if len(tools) == 1 {
		return nil, nil
	}
	left, f := t.acceptedTools(ctx, tools[:len(tools)/2])
	if f != nil {
		return nil, f
	}
	right, f := t.acceptedTools(ctx, tools[len(tools)/2:])
	return slices.Concat(left, right), f
}

// outage converts a failure to the error that makes the executor wait.
func (t *attempt) outage(f *failure) error {
	err := fmt.Errorf("model server %s: %w", t.file.endpoint.Host, f)
	if t.strikes > 0 {
		err = fmt.Errorf("%w (failure score %d)", err, min(t.strikes, maxStrikes))
	}
	return &agent.OutageError{Err: err, RetryAfter: f.retryAfter}
}
