package admin

import (
	"context"

	"postrider/executor/internal/salvage"
	"postrider/internal/sqlite"
)

// Loss is a range of records or steps that could not be salvaged. Its fields are Tenant, Run, Branch, What ("records"
// or "steps"), From and To (LSNs or step numbers, inclusive), and Unshipped (how many of the records were pending).
type Loss = salvage.Loss

// LostWork is pending work that a run has lost. Its fields are Tenant, Run, What ("inputs", "timers", "cancellation",
// "calls", "dead letters" or "state") and Count.
type LostWork = salvage.Work

// Salvaged is the result of Salvage.
type Salvaged struct {
	sqlite.BackupInfo
	Lost          []Loss
	Ended         []string // runs that were ended as failed because none of their states is left, as tenant/run
	LostWork      []LostWork
	DamagedTables []string // tables with unreadable rows; with "seen", some input IDs may no longer deduplicate
}

// Salvage writes a backup of the damaged database at path to the new file named by to. Records and checkpoints that are
// unreadable, and records that do not match their checksums, are replaced by placeholders. The placeholder of an event
// is a mark. Unreadable inputs, input IDs, calls and rows of an app's tables are left out. The database is not modified,
// and its node must be stopped. If progress is not nil, it is called every second with the bytes written and the
// estimated total.
func Salvage(ctx context.Context, path, to string, progress func(done, total int64)) (Salvaged, error) {
	var r salvage.Report
	info, err := sqlite.Salvage(ctx, path, to, func(ctx context.Context, tx *sqlite.Tx, left *sqlite.LeftOut) (err error) {
		r, err = salvage.Repair(ctx, tx, left)
		return err
	}, progress)
	if err != nil {
		return Salvaged{}, err
	}
	return Salvaged{BackupInfo: info, Lost: r.Lost, Ended: r.Ended, LostWork: r.Work, DamagedTables: r.Tables}, nil
}
