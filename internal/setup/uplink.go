package setup

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// BrokerOff is the address of the uplink of a node without a fleet.
const BrokerOff = "off"

// BacklogHint is the remedy for a backlog from before the broker was turned off.
const BacklogHint = "to ship the backlog, start the node with --broker URL; " +
	"if no broker needs it, run postrider outbox release"

// UplinkMode says whether the node was last started with --broker off.
type UplinkMode struct {
	Off       bool  `json:"off"`
	BacklogID int64 `json:"backlog_id"` // a backlog that began at or before this outbox.id stays pending
}

// Save stores m. Its row belongs to no process.
func (m UplinkMode) Save(ctx context.Context, tx *sqlite.Tx) error {
	if err := saveRow(ctx, tx, Uplink, m); err != nil {
		return fmt.Errorf("store the mode of the uplink: %w", err)
	}
	return nil
}

// ReadUplinkMode returns what Save has stored, or the zero value.
func ReadUplinkMode(ctx context.Context, store *sqlite.Store) (m UplinkMode, err error) {
	_, _, err = readRow(ctx, store, Uplink, &m)
	return m, err
}
