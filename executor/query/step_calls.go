package query

import (
	"context"

	"postrider/internal/sqlite"
)

// CallsOfStep lists the calls that one step of any branch has requested, in order and without their results.
func CallsOfStep(ctx context.Context, store *sqlite.Store, branch string, step int64) ([]CallInfo, error) {
	return readCalls(ctx, store, callColumns+"NULL FROM call c"+callJoins+
		"WHERE c.run = (SELECT run FROM branch WHERE ulid = ?1) AND c.step = ?2 AND b.ulid = ?1 ORDER BY c.id", branch, step)
}
