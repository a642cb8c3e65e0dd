package httpapi

import (
	"context"
	"net/http"
	"time"

	"postrider/executor"
	"postrider/internal/units"
)

// WaitFunc waits up to limit for the step that consumes a stored input, and must return when ctx ends. A non-nil body is
// JSON, which is sent unchanged with status 200. With a nil body or an error, the client gets the usual 202.
type WaitFunc func(ctx context.Context, sent executor.Submitted, limit time.Duration) (body []byte, err error)

const waitParameter = "wait"

func hasWait(r *http.Request) bool { return r.URL.RawQuery != "" && r.URL.Query().Has(waitParameter) }

// postAndWait stores an input and responds with the result of its step. Every refusal comes before the input is stored.
func (i *inputAPI) postAndWait(w http.ResponseWriter, r *http.Request, t target) *Problem {
	r, done, p := i.access.authorize(w, r, &i.access.inputFailures)
	if p != nil {
		return p
	}
	defer done()

	limit, p := parseWait(r)
	if p != nil {
		return p
	}

	var sent executor.Submitted
	p = i.withRequestSlot(func() *Problem {
		return i.receive(w, r, t, func(ctx context.Context, mode contentMode, in executor.Input) (p *Problem) {
			if _, p = i.access.OpenStream(r); p == nil { // done releases the slot
				sent, p = i.submit(ctx, r.Header, mode, in)
			}
			return p
		})
	})
	if p != nil {
		return p
	}

	setLocation(w, r, t, sent)
	if body := i.awaitStep(r.Context(), sent, limit); body != nil {
		WriteBody(w, http.StatusOK, "application/json", body)
	} else {
		writeJSON(w, http.StatusAccepted, "application/json", sent)
	}
	return nil
}

func parseWait(r *http.Request) (time.Duration, *Problem) {
	limit, err := units.ParseDuration(r.URL.Query().Get(waitParameter))
	if err != nil {
		return 0, BadField(waitParameter, "%s", err)
	}
	if limit <= 0 || limit > maxWait {
		return 0, BadField(waitParameter, "must be above 0 and at most %dm", maxWait/time.Minute)
	}
	if mode, _ := contentModeOf(r.Header); mode == batchMode { // receive reports an invalid content type
		return 0, BadField(waitParameter, "cannot be used with a batch")
	}
	if !r.ProtoAtLeast(1, 1) {
		limit = min(limit, maxProxiedWait)
	}
	return limit, nil
}

// awaitStep returns nil if there is no result. An error does not reach the client, because the input is already durable.
func (i *inputAPI) awaitStep(request context.Context, sent executor.Submitted, limit time.Duration) (body []byte) {
	if i.wait == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(request, limit+i.storeTimeout) // leaves time to read a step that commits at the limit
	defer cancel()
	body, err := i.wait(ctx, sent, limit)
	if err == nil {
		return body
	}
	if request.Err() == nil && i.throttle.Allow("wait") {
		i.log.Warn("could not wait for a step; responding with 202", "tenant", sent.Tenant, "run", sent.Run, "err", err)
	}
	return nil
}
