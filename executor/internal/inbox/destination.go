package inbox

import (
	"context"
	"fmt"

	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// Route says which node has an agent that this one does not host.
type Route struct {
	Node       string
	BestEffort bool // no outbox behind it: an input is sent, then retired, and may be sent twice
}

// destination is where an input belongs.
type destination struct {
	node       string // the other node; "": here
	bestEffort bool
	limit      int // bytes of data that may go there
}

func (p destination) Local() bool { return p.node == "" }

// Resolve decides where an input belongs. It leaves for another node only if it was addressed to that node, or a route
// names it, the agent is not hosted here, and the agent's run has no step here. Everything else belongs here, and waits for its
// agent if that is away; also what comes behind inputs that still wait at its run: they leave together, by detach.
// ErrNotFound: the agent was never hosted here and has no route.
func Resolve(ctx context.Context, tx *sqlite.Tx, a Arrival) (destination, error) {
	to, err := resolveRoute(ctx, tx, a)
	if err != nil || to.Local() || a.Node == to.node {
		return to, err
	}
	var behind bool
	err = tx.Get(ctx, `SELECT EXISTS (SELECT 1 FROM run r JOIN inbox i ON i.run = r.id WHERE r.tenant = ? AND r.name = ? AND r.agent = ?
		AND i.consumed_branch IS NULL AND i.cancelled_branch IS NULL AND i.ended_us IS NULL)`, []any{a.Tenant, a.Run, a.Agent}, &behind)
	if err != nil {
		return destination{}, fmt.Errorf("look up run %s: %w", a.Run, err)
	}
	if behind {
		return destination{}, nil
	}
	return to, nil
}

// resolveRoute is placeOf without a look at what waits.
func resolveRoute(ctx context.Context, tx *sqlite.Tx, a Arrival) (destination, error) {
	var own, node string
	var limit int
	var known, hosted, bestEffort, began bool
	err := tx.Get(ctx, `SELECT m.node, m.max_record, g.name IS NOT NULL, COALESCE(g.hosted, 0), COALESCE(t.node, ''), COALESCE(t.best_effort, 0)
		FROM meta m LEFT JOIN agent g ON g.name = ?1 LEFT JOIN route t ON t.agent = ?1 WHERE m.id = 1`, []any{a.Agent},
		&own, &limit, &known, &hosted, &node, &bestEffort)
	if err != nil {
		return destination{}, fmt.Errorf("look up agent %s: %w", a.Agent, err)
	}
	switch {
	case a.Node != "" && a.Node != own:
		return destination{node: a.Node, limit: limit}, nil
	case hosted:
		return destination{}, nil
	case node == "" || node == own:
		if !known {
			return destination{}, fmt.Errorf("%w: agent %s was never hosted here and has no route", validate.ErrNotFound, a.Agent)
		}
		return destination{}, nil
	}
	err = tx.Get(ctx, `SELECT EXISTS (SELECT 1 FROM run r JOIN branch b ON b.run = r.id WHERE r.tenant = ? AND r.name = ? AND r.agent = ? AND b.head_step > 0)`,
		[]any{a.Tenant, a.Run, a.Agent}, &began)
	if err != nil {
		return destination{}, fmt.Errorf("look up run %s: %w", a.Run, err)
	}
	if began {
		return destination{}, nil
	}
	return destination{node, bestEffort, limit}, nil
}

// tooLarge says why an input cannot leave for another node.
func tooLarge(a Arrival, to destination) error {
	return fmt.Errorf("has %d bytes; at most %d (--max-record) go to another node", len(a.Data), to.limit)
}
