package query

import (
	"context"
	"fmt"
	"strings"

	"postrider/executor/internal/calls"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// OriginalName returns the text from which a run's name was derived, such as a device's name. It returns "" if there is no
// such text or run.
func OriginalName(ctx context.Context, store *sqlite.Store, tenant, run string) (name string, err error) {
	err = store.Get(ctx, "SELECT COALESCE((SELECT original_name FROM run WHERE tenant = ? AND name = ?), '')",
		[]any{tenant, run}, &name)
	if err != nil {
		return "", fmt.Errorf("read the original name of run %s: %w", run, err)
	}
	return name, nil
}

// RunNames lists, in order, the names of a tenant's runs that begin with prefix. A non-empty agent limits them to that
// agent's runs.
func RunNames(ctx context.Context, store *sqlite.Store, tenant, agent, prefix string, limit int) ([]string, error) {
	return names(ctx, store, `SELECT name
		FROM run
		WHERE tenant = ? AND name >= ? AND name < ? AND name <> ? AND ? IN ('', agent)
		ORDER BY name
		LIMIT ?`,
		tenant, prefix, prefix+"~", record.NodeRun, agent, limit)
}

// RunNamesIn is RunNames for runs in one of the statuses.
func RunNamesIn(
	ctx context.Context, store *sqlite.Store, tenant string, statuses []string, prefix string, limit int,
) ([]string, error) {
	return names(ctx, store, `SELECT name
		FROM run
		WHERE tenant = ? AND name >= ? AND name < ? AND name <> ? AND instr(?, ' ' || status || ' ')
		ORDER BY name
		LIMIT ?`,
		tenant, prefix, prefix+"~", record.NodeRun, " "+strings.Join(statuses, " ")+" ", limit)
}

// AgentNames lists the agents whose names begin with prefix, among those that were ever hosted here or have a route.
func AgentNames(ctx context.Context, store *sqlite.Store, prefix string, limit int) ([]string, error) {
	return names(ctx, store, `SELECT name
		FROM (SELECT name FROM agent UNION SELECT agent FROM route)
		WHERE name >= ? AND name < ?
		ORDER BY name
		LIMIT ?`,
		prefix, prefix+"~", limit)
}

// NodeNames lists the nodes whose names begin with prefix, among this node and the targets of its routes.
func NodeNames(ctx context.Context, store *sqlite.Store, prefix string, limit int) ([]string, error) {
	return names(ctx, store, `SELECT node
		FROM (SELECT node FROM meta UNION SELECT node FROM route)
		WHERE node >= ? AND node < ?
		ORDER BY node
		LIMIT ?`,
		prefix, prefix+"~", limit)
}

// withTenantsSQL seeks from each tenant to the next, so it reads one index entry per tenant.
const withTenantsSQL = `WITH RECURSIVE tenants (name) AS (
		SELECT min(tenant)
		FROM run
		UNION ALL
		SELECT (SELECT min(r.tenant) FROM run r WHERE r.tenant > tenants.name)
		FROM tenants
		WHERE name IS NOT NULL
	) `

const tenantsSQL = withTenantsSQL + "SELECT name FROM tenants WHERE name IS NOT NULL LIMIT ?"

// Tenants lists, in order, the tenants that have a run or have handed over an input.
func Tenants(ctx context.Context, store *sqlite.Store, limit int) ([]string, error) {
	return names(ctx, store, tenantsSQL, limit)
}

// names runs a query for names. Valid names contain only characters below ~, so prefix+"~" is an upper bound.
func names(ctx context.Context, store *sqlite.Store, query string, args ...any) ([]string, error) {
	return sqlite.Column[string](ctx, store.Reader(), "list names", query, args...)
}

// CallName identifies a call in a list of suggestions.
type CallName struct{ ID, Run, Tool, Status string }

// CallNames lists the calls of all tenants whose IDs begin with prefix, newest first. If statuses is not empty, it
// lists only the unfinished calls that have one of them.
func CallNames(
	ctx context.Context, store *sqlite.Store, statuses []string, prefix string, limit int,
) ([]CallName, error) {
	where := "c.ulid >= ?1 AND c.ulid < ?1 || '~' AND ?2 = ''"
	if len(statuses) > 0 {
		where = "c.id IN (SELECT id FROM call WHERE finished = 0) AND instr(c.ulid, ?1) = 1 AND instr(?2, c.status) > 0"
	}

	return sqlite.All(ctx, store, "list call IDs", `SELECT c.ulid, r.name, c.tool, c.status
		FROM call c
		CROSS JOIN run r ON r.id = c.run
		WHERE `+where+`
		ORDER BY c.ulid DESC
		LIMIT ?3`,
		[]any{calls.NormalizeID(prefix), strings.Join(statuses, ","), limit},
		func(c *CallName) []any { return []any{&c.ID, &c.Run, &c.Tool, &c.Status} })
}
