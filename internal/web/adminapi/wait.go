package adminapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"postrider/executor"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/web/httpapi"
)

// Wait is an httpapi.WaitFunc. It returns the effects of the step that consumes the input, or the outcome of an input that was
// handed over or cannot proceed without an operator. It returns nil if none of these happens within limit.
func (a *API) Wait(ctx context.Context, sent executor.Submitted, limit time.Duration) (body []byte, err error) {
	waiting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	poll := retry.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}
	for polls := 0; ; polls++ {
		last := !retry.Sleep(waiting, poll.Limit(polls)) // the input is read once more at the limit
		p := a.useDatabase(ctx, databaseTimeout, func(ctx context.Context) (err error) {
			body, err = a.readOutcome(ctx, sent)
			if errors.Is(err, executor.ErrNotFound) && !sent.Duplicate {
				last = true // the outcome is deleted already, and an error would make the client send the input again
				return nil
			}
			return err
		})

		if p != nil && (last || p.Status != http.StatusServiceUnavailable) {
			return nil, problemError{p}
		}
		if body != nil {
			return append(body, '\n'), nil
		}
		if last {
			return nil, nil
		}
	}
}

// readOutcome returns nil while the input has no outcome yet.
func (a *API) readOutcome(ctx context.Context, sent executor.Submitted) ([]byte, error) {
	in, err := ops.ReadSubmitted(ctx, a.store, sent)
	switch outcome := ops.Classify(&in); {
	case err != nil, outcome == ops.InProgress:
		return nil, err
	case outcome == ops.HandedOver:
		return ops.HandOver(sent, &in), nil
	case outcome.NeedsOperator():
		return ops.Blocked(sent, &in), nil
	}
	effects, err := ops.ReadEffects(ctx, a.store, in.Branch, in.Step)
	if err != nil {
		return nil, err
	}
	return effects.Consumed(sent), nil
}

// Result is an httpapi.ResultFunc.
func (a *API) Result(ctx context.Context, r httpapi.ResultRequest) (body []byte, settled bool, _ *httpapi.Problem) {
	waiting, cancel := context.WithTimeout(ctx, r.Wait)
	defer cancel()

	q := ops.ResultQuery{Tenant: r.Tenant, Agent: r.Agent, Run: record.ResolveRun(r.Run), Admin: r.Admin}
	done := a.AwaitNewRun(waiting, q)
	for done == nil {
		if a.unattended != nil {
			q.Unattended = a.unattended()
		}

		var result ops.Result
		p := a.useDatabase(ctx, databaseTimeout, func(ctx context.Context) (err error) {
			result, err = q.Read(ctx, a.store)
			return err
		})
		settled = result.Ended || result.NeedsOperator && !r.UntilEnd
		if p != nil || settled || waiting.Err() != nil {
			return append(result.JSON, '\n'), settled, p
		}
		done = a.AwaitChange(waiting, q, result.Family)
	}
	return append(done, '\n'), true, nil
}
