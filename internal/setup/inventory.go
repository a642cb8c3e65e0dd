package setup

import (
	"context"

	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// SetInventory passes the node's inventory to the relay that has the monitor. It is not a method, because Monitor is part
// of the public API.
func SetInventory(m *Monitor, i control.Inventory) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inventory = i
}

// InventoryOf returns the last value of SetInventory. m may be nil.
func InventoryOf(m *Monitor) control.Inventory {
	if m == nil {
		return control.Inventory{}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	return m.inventory
}

// CountDeadLetters returns the number of inputs and records that wait to be requeued or dropped.
func CountDeadLetters(ctx context.Context, store *sqlite.Store) (n int64, err error) {
	err = store.Get(ctx, `
		SELECT (SELECT count(*) FROM main.inbox INDEXED BY inbox_dead WHERE outcome = 'dead')
			+ (SELECT count(*) FROM main.dead INDEXED BY dead_letter WHERE reason = 'poison' AND dropped_us IS NULL)`,
		nil, &n)
	return n, err
}
