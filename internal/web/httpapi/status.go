package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"postrider/executor"
	"postrider/internal/record"
)

// inputStatus is an input's status without its data, with the same keys as `inbox ls -o json`. Times are RFC 3339 in UTC
// with microseconds, or null. Reason and LastError may quote an agent's stderr or state, so they require a token.
type inputStatus struct {
	Tenant      string  `json:"tenant"`
	Run         string  `json:"run"`
	Agent       string  `json:"agent"`
	Node        string  `json:"node"`
	ID          string  `json:"id"`
	Type        string  `json:"type"`
	Source      string  `json:"source"`
	State       string  `json:"state"`
	Reason      *string `json:"reason,omitempty"`
	Attempts    int64   `json:"attempts"`
	LastError   *string `json:"last_error,omitempty"`
	NextTryAt   *string `json:"next_try_at"`
	ArrivedAt   *string `json:"arrived_at"`
	DueAt       *string `json:"due_at"`
	ExpiresAt   *string `json:"expires_at"`
	EndedAt     *string `json:"ended_at"`
	Branch      string  `json:"branch"`
	Step        int64   `json:"step"`
	Hops        int64   `json:"hops"`
	Correlation string  `json:"correlation"`
	Causation   string  `json:"causation"`
	Traceparent string  `json:"traceparent"`
}

func (i *inputAPI) get(w http.ResponseWriter, r *http.Request, t target) *Problem {
	if r.URL.RawQuery != "" {
		return NewProblem(http.StatusBadRequest, "this endpoint accepts no query parameters")
	}

	ctx, cancel := context.WithTimeout(r.Context(), i.storeTimeout)
	defer cancel()
	select {
	case i.lookupSlots <- struct{}{}:
		defer func() { <-i.lookupSlots }()
	case <-ctx.Done():
		return ProblemOf(ctx.Err())
	}

	in, err := i.Node.FindInput(ctx, t.tenant, t.run, t.id)
	if err != nil {
		i.log.Debug("input not found", "err", err)
		return ProblemOf(err)
	}
	if name, node, _ := strings.Cut(t.agent, "@"); in.Agent != name || node != "" && in.Node != "" && in.Node != node {
		return ProblemOf(fmt.Errorf("%w: agent %s has no such input", executor.ErrNotFound, truncate(t.agent)))
	}

	out := inputStatus{
		Tenant: in.Tenant, Run: in.Run, Agent: in.Agent, Node: in.Node, ID: in.ID, Type: in.Type, Source: in.Source, State: in.State,
		Attempts: in.Attempts, NextTryAt: formatTime(in.NextUS), ArrivedAt: formatTime(in.ArrivedUS),
		DueAt: formatTime(in.DueUS), ExpiresAt: formatTime(in.ExpiresUS), EndedAt: formatTime(in.EndedUS), Branch: in.Branch, Step: in.Step, Hops: in.Hops,
		Correlation: in.Correlation, Causation: in.Causation, Traceparent: in.Trace,
	}
	if i.tokenRequired() {
		out.Reason, out.LastError = &in.Reason, &in.LastError
	}
	writeJSON(w, http.StatusOK, "application/json", out)
	return nil
}

func formatTime(us int64) *string {
	if us == 0 {
		return nil
	}
	s := string(record.AppendTime(nil, us))
	return &s
}
