package ops

import (
	"encoding/json"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
)

// Input returns an input as inbox ls lists it, with its data on request.
func Input(in *query.InputInfo, data bool) []byte {
	pairs := []any{"n", in.Row, "tenant", in.Tenant, "run", in.Run, "agent", in.Agent, "node", in.Node, "id", in.ID, "type", in.Type, "source", in.Source,
		"state", in.State, "reason", in.Reason, "attempts", in.Attempts, "last_error", in.LastError, "next_try_at", timestampOrNull(in.NextUS),
		"arrived_at", timestampOrNull(in.ArrivedUS), "due_at", timestampOrNull(in.DueUS), "expires_at", timestampOrNull(in.ExpiresUS), "ended_at", timestampOrNull(in.EndedUS),
		"branch", in.Branch, "step", in.Step, "hops", in.Hops, "correlation", in.Correlation, "causation", in.Causation, "traceparent", in.Trace}
	if in.ErrorDetail != "" {
		pairs = append(pairs, "error_detail", in.ErrorDetail)
	}
	if data {
		pairs = append(pairs, payload(in.Data)...)
	}
	if json.Valid([]byte(in.Attributes)) {
		pairs = append(pairs, "attributes", Raw([]byte(in.Attributes)))
	}
	return runObject(in.OriginalName, pairs...)
}

// UndoneType returns the type of an input as the report of a rewind shows it. For a reply, it adds the command's ID.
func UndoneType(in *admin.Undone) string {
	if in.ReplyTo == "" {
		return in.Type
	}
	return in.Type + " (reply to " + record.Shorten(in.ReplyTo, 60) + ")"
}
