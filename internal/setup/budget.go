package setup

import (
	"context"
	"fmt"
	"time"

	"postrider/internal/sqlite"
)

// Budget is the state of a node's disk budget. Losing it loses no data: retention finds the oldest history again.
type Budget struct {
	Bytes    int64 `json:"bytes"`    // the limit for the database and its WAL; 0: the node has no budget
	Capacity int64 `json:"capacity"` // the size of the data from which history is deleted

	// Horizon has the IDs in the tables checkpoint, inbox and ship_log up to which history is deleted.
	Horizon [3]int64 `json:"horizon"`

	// Grace is how long an unconfirmed record stays after its shipment. It is set while nothing is left to delete.
	Grace       time.Duration `json:"grace_ns"`
	Warning     string        `json:"warning"`      // why the budget was exceeded when this was stored
	DeadLetters int64         `json:"dead_letters"` // deleted so far
	Deleted     Deleted       `json:"deleted"`
}

// The causes for which history is deleted.
const (
	LowDisk    = "low_disk"
	OverBudget = "max_disk"
)

// Deleted counts the history that a node has deleted for its budget or a low disk.
type Deleted struct {
	Cause  string `json:"cause"` // of the last deletion; empty if there was none
	LastUS int64  `json:"last_us"`

	Steps       int64 `json:"steps"`
	Reduced     int64 `json:"reduced"` // finished runs that were reduced to their outcome
	Records     int64 `json:"records"`
	Unconfirmed int64 `json:"unconfirmed"` // those of the Records that a known fold had not confirmed
}

// Counts describes the totals.
func (d *Deleted) Counts() string {
	return fmt.Sprintf("steps: %d, finished runs reduced to their result: %d, shipped records: %d, of which unconfirmed: %d",
		d.Steps, d.Reduced, d.Records, d.Unconfirmed)
}

// CapacityOf returns the Capacity for a database file of at most limit bytes.
func CapacityOf(limit int64) int64 { return limit - min(limit/4, 16<<20+limit/64) }

// Save stores b. Its row belongs to no process.
func (b *Budget) Save(ctx context.Context, tx *sqlite.Tx) error {
	if err := saveRow(ctx, tx, "budget", b); err != nil {
		return fmt.Errorf("store the state of the disk budget: %w", err)
	}
	return nil
}

// ReadBudget returns what Save has stored, or the zero value.
func ReadBudget(ctx context.Context, store *sqlite.Store) (b Budget, err error) {
	_, _, err = readRow(ctx, store, "budget", &b)
	return b, err
}
