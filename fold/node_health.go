package fold

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// NodeHealth is the last report of a node that has problems.
type NodeHealth struct {
	Status   string        // the status of the first problem
	Since    time.Time     // when the fold learned of that status
	Problems []NodeProblem // at least one, the most severe first

	// Failures names the runs and devices behind the check "failures", from their events. The newest come first, and the
	// earlier ones last. It is empty without that check.
	Failures []NodeFailure
}

// NodeProblem is a readiness check of a node that does not pass.
type NodeProblem struct {
	Check  string `json:"check"`
	Status string `json:"status"` // "degraded", "failing", or "refusing" if the node accepts no inputs
	Reason string `json:"reason"` // one line of text from the node; may be empty
}

// storeHealth stores the problems in a node's state. Only an online state clears them, because a will has none whatever
// the node's health was. An unchanged report writes no page.
func storeHealth(ctx context.Context, tx *sqlite.Tx, node int64, m *control.Birth) (err error) {
	if m.Online && !slices.ContainsFunc(m.Problems, func(p control.Problem) bool { return p.Check == failuresCheck }) {
		if err := endFailures(ctx, tx, node); err != nil {
			return err
		}
	}

	if len(m.Problems) == 0 {
		if m.Online {
			_, _, err = tx.Exec(ctx, "DELETE FROM health WHERE node = ?", node)
		}
		return err
	}

	problems, err := json.Marshal(m.Problems)
	if err != nil {
		return err
	}
	_, _, err = tx.Exec(ctx, `
		INSERT INTO health (node, severity, since_us, problems)
		VALUES (?1, ?2, ?3, ?4)
		ON CONFLICT DO UPDATE SET severity = ?2, since_us = iif(severity = ?2, since_us, ?3), problems = ?4
		WHERE problems <> ?4`,
		node, int64(control.Severity(m.Problems[0].Status)), tx.NowUS, string(problems))
	return err
}

// decodeHealth converts the columns of table health. It returns nil if they are NULL.
func decodeHealth(since time.Time, problems []byte) *NodeHealth {
	h := NodeHealth{Since: since}
	if problems == nil || json.Unmarshal(problems, &h.Problems) != nil || len(h.Problems) == 0 {
		return nil
	}

	h.Status = h.Problems[0].Status
	return &h
}
