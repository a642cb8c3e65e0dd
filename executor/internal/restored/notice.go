package restored

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// The type and the source of the input that tells a run of a restore, if its agent has declared that it handles the type.
// The agent can then discard what the lost history may have used up, such as a request for an approval.
const (
	NoticeType   = "postrider.restored"
	NoticeSource = "restore"
)

// Notice is the input that a run is due. Its ID is the same until the next restore.
type Notice struct{ Tenant, Run, ID string }

// Notices lists the notices for those of an agent's runs in the backup that have consumed no newer input. They must be
// stored before the node takes a step, so that each follows the inputs of the backup and precedes those of new steps.
//
// The restore itself cannot store them, because the backup may be older than the agent's declaration.
func (r Restore) Notices(ctx context.Context, tx *sqlite.Tx, agent string) ([]Notice, error) {
	if r == (Restore{}) {
		return nil, nil
	}

	return sqlite.All(ctx, tx, "list the runs that must learn of the restore", `SELECT r.tenant, r.name, ?3
		FROM run r
		JOIN branch b ON b.id = r.live
		LEFT JOIN checkpoint head ON head.id = b.head_id
		WHERE r.agent = ?1 AND r.status NOT IN ('done', 'failed') AND COALESCE(head.input, 0) <= ?2
			AND EXISTS (SELECT 1 FROM branch WHERE run = r.id AND reason IN ('restore', 'copy'))`,
		[]any{agent, r.lastInput, fmt.Sprintf("restored-%d", r.steadyUS)},
		func(n *Notice) []any { return []any{&n.Tenant, &n.Run, &n.ID} })
}
