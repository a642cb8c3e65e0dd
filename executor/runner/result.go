package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"postrider/agent"
	"postrider/executor/internal/calls"
	"postrider/internal/errcode"
	"postrider/internal/retry"
)

// A result is copied several times on its way into the database, so only resultBudget bytes are on that way at once.
// Results up to smallResult do not count, and never wait behind large ones.
const (
	resultBudget = 2 << 20
	smallResult  = 16 << 10
)

// loader returns the outcome of a call whose tool has answered. Only MCP tools have structured content.
type loader = func() (result, structured json.RawMessage, err error)

// deferringTool is a tool that can keep a large result out of memory until the runner is ready to commit it.
type deferringTool interface {
	// CallDeferred is Call, but returns the approximate size of the result and a function that loads it. Unless there
	// is an error, that function must be called exactly once.
	CallDeferred(context.Context, agent.ToolRequest) (size int, load loader, err error)
}

// callDeferred is CallDeferred for any tool.
func callDeferred(ctx context.Context, tool agent.Tool, request agent.ToolRequest) (size int, load loader, err error) {
	if t, ok := tool.(deferringTool); ok {
		return t.CallDeferred(ctx, request)
	}

	result, err := tool.Call(ctx, request)
	return len(result), func() (_, _ json.RawMessage, _ error) { return result, nil, nil }, err
}

// loadResult completes an attempt whose tool has answered. The caller must call release after the commit.
//
// The wait for the budget is not cancelled, because that would lose the outcome. It ends with the commits before it,
// which give up at shutdown.
func (r *Runner) loadResult(ctx context.Context, a attempt) (_ attempt, release func()) {
	release = func() {}
	if a.load == nil {
		return a, release
	}
	if size := int64(min(a.size, resultBudget)); size > smallResult {
		_ = r.budget.Acquire(context.WithoutCancel(ctx), size) // fails only if the context ends
		release = func() { r.budget.Release(size) }
	}

	result, structured, err := func() (_, _ json.RawMessage, err error) {
		defer retry.Recover(&err)
		return a.load()
	}()
	var unusable error
	if structured != nil {
		if unusable = calls.CheckResult(structured, r.o.MaxResult, errcode.ToolMaxResult); unusable != nil {
			structured = nil
		}
	}
	if err != nil {
		return classify(err, structured), release
	}

	if len(result) == 0 {
		result = []byte("null")
	}
	if err := cmp.Or(calls.CheckResult(result, r.o.MaxResult, errcode.ToolMaxResult), unusable); err != nil {
		return classify(fmt.Errorf("%w its result %w", errcode.ErrToolRan, err), nil), release
	}
	return attempt{outcome: outcomeOK, result: result, structured: structured}, release
}
