package ops

import (
	"encoding/json"

	"postrider/executor/query"
)

// Input returns an input as inbox ls lists it, with its data on request.
func Input(in *query.InputInfo, data bool) []byte {
	pairs := []any{"n", in.Row, "tenant", in.Tenant, "run", in.Run, "agent", in.Agent, "node", in.Node, "id", in.ID, "type", in.Type, "source", in.Source,
		"state", in.State, "reason", in.Reason, "attempts", in.Attempts, "last_error", in.LastError, "next_try_at", timestampOrNull(in.NextUS),
		"arrived_at", timestampOrNull(in.ArrivedUS), "due_at", timestampOrNull(in.DueUS), "expires_at", timestampOrNull(in.ExpiresUS), "ended_at", timestampOrNull(in.EndedUS),
		"branch", in.Branch, "step", in.Step, "hops", in.Hops, "correlation", in.Correlation, "causation", in.Causation, "traceparent", in.Trace}
	if data {
		pairs = append(pairs, payload(in.Data)...)
	}
	if json.Valid([]byte(in.Attributes)) {
		pairs = append(pairs, "attributes", Raw([]byte(in.Attributes)))
	}
	return Object(pairs...)
}
