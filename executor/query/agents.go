package query

import (
	"context"

	"postrider/internal/sqlite"
)

// AgentInfo is an agent that this node has hosted or has a route for.
type AgentInfo struct {
	Name   string
	Kind   string // how it was last hosted, such as go or exec; "": it was never hosted here
	Hosted bool   // the node's most recent process hosts it
	Route  string // the node that its inputs are routed to; "": none
}

// HostedAgents lists, by name, every agent that was ever hosted here or has a route.
func HostedAgents(ctx context.Context, store *sqlite.Store) ([]AgentInfo, error) {
	return sqlite.All(ctx, store, "list agents", `SELECT
			n.name,
			COALESCE(a.kind, ''),
			COALESCE(a.hosted, 0),
			COALESCE(t.node, '')
		FROM (SELECT name FROM agent UNION SELECT agent FROM route) n
		LEFT JOIN agent a ON a.name = n.name
		LEFT JOIN route t ON t.agent = n.name
		ORDER BY n.name`,
		nil, func(a *AgentInfo) []any { return []any{&a.Name, &a.Kind, &a.Hosted, &a.Route} })
}
