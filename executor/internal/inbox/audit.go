package inbox

import (
	"context"
	"fmt"
	"slices"

	"postrider/agent"
	"postrider/internal/device"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

func (a *Arrival) auditEntry() (action, detail string) {
	return device.Audit(&agent.Input{Type: a.Type, Data: a.Data, Origin: a.Origin})
}

// readSetupForAudit returns the node's setup for AuditLock. The report grows with the devices, so it is read before the
// transaction, and only if an input could need an entry.
func readSetupForAudit(ctx context.Context, store *sqlite.Store, arrivals []Arrival) (setup.Node, error) {
	needed := slices.ContainsFunc(arrivals, func(a Arrival) bool {
		action, _ := a.auditEntry()
		return action != ""
	})
	if !needed {
		return setup.Node{}, nil
	}

	stored, err := setup.ReadNode(ctx, store)
	if sqlite.IsDamage(err) { // a damaged report must not keep an operator from locking a device
		return setup.Node{}, nil
	}
	return stored.Report, err
}

// AuditLock writes an audit entry if an input that has just been stored in row is an operator's lock, release or unlock
// for a device of this node.
func AuditLock(ctx context.Context, tx *sqlite.Tx, node *setup.Node, a Arrival, row int64) error {
	if node.DevicesOf(a.Agent) == nil {
		return nil
	}
	action, detail := a.auditEntry()
	if action == "" {
		return nil
	}

	subject := fmt.Sprintf("%s/%s input %d %s", a.Tenant, a.Run, row, a.ID)
	_, _, err := tx.Exec(ctx, `INSERT INTO audit (at_us, action, subject, detail, operator)
		SELECT ?, ?, ?, ?, ? FROM meta WHERE ? IN ('', node)`,
		tx.NowUS, action, subject, detail, sqlite.NullIfZero(a.Origin.Operator), a.Node)
	if err != nil {
		return fmt.Errorf("audit %s: %w", action, err)
	}
	return nil
}
