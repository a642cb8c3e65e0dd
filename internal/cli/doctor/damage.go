package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// SalvageHint is the remedy for a damaged node database.
const SalvageHint = "stop the node, then restore a backup, " +
	"or keep what is readable with postrider backup --salvage FILE and postrider restore FILE; " +
	"see docs/operating/troubleshooting.md#the-database-is-damaged"

// checkDamage verifies the records and the states of the runs, each for a limited time, and adds the damage that the
// node has reported. It returns one finding per damaged branch or run, so that none is cut off, or a single one if
// there is no damage.
func checkDamage(ctx context.Context, store *sqlite.Store) (all []Finding) {
	box := outbox.New(store, "")
	damage, err := box.Damaged(ctx)
	if err != nil {
		return []Finding{failedCheck("damage", err)}
	}

	partly := false
	limited := func(check func(ctx context.Context) error) {
		limit, cancel := context.WithTimeout(ctx, IntegrityCheckTimeout)
		defer cancel()
		if err := check(limit); err != nil && limit.Err() != nil {
			partly = true
		} else if err != nil {
			all = append(all, failedCheck("damage", err))
		}
	}

	var runs []query.DamagedRun
	limited(func(ctx context.Context) (err error) {
		runs, err = query.DamagedRuns(ctx, store)
		return err
	})
	limited(func(ctx context.Context) error {
		found, err := box.Verify(ctx)
		for _, d := range found {
			if !slices.ContainsFunc(damage, func(known outbox.Damage) bool {
				return known.Branch == d.Branch && known.LSN != 0
			}) {
				damage = append(damage, d)
			}
		}
		return err
	})

	for _, d := range damage {
		// LSN 0 means a damaged state. If that run is in runs, it gets a more precise finding below.
		if d.LSN != 0 || !slices.ContainsFunc(runs, func(r query.DamagedRun) bool {
			return r.Tenant == d.Tenant && r.Run == d.Run
		}) {
			all = append(all, Finding{"damage", StateFail, d.String(), ""})
		}
	}
	if n := len(all); n > 0 {
		all[n-1].Hint = cmp.Or(all[n-1].Hint, SalvageHint)
	}

	for _, r := range runs {
		all = append(all, Finding{"damage", StateFail,
			fmt.Sprintf("run %s/%s branch %s has an unreadable state at step %d: %s", r.Tenant, r.Run, r.Branch,
				r.Step, r.Cause), rewindHint(r)})
	}

	switch {
	case len(all) > 0:
		return all
	case partly:
		return []Finding{{"damage", StateOK,
			fmt.Sprintf("no damaged record or state in the part checked within %s", IntegrityCheckTimeout),
			"postrider backup checks all records"}}
	}
	return []Finding{{"damage", StateOK, "no damaged record or state", ""}}
}

// checkReports returns a finding for a failed backup, and one for a lost database.
func checkReports(db string) (all []Finding) {
	if problem, remedy := sqlite.BackupError.Describe(db); problem != "" {
		all = append(all, Finding{"backup", StateWarn, problem, remedy})
	}
	if problem, remedy := sqlite.LossReport.Describe(db); problem != "" {
		all = append(all, Finding{"data_loss", StateWarn, problem, remedy})
	}
	return all
}

func rewindHint(r query.DamagedRun) string {
	if r.Readable < 0 {
		return SalvageHint
	}
	command := strings.Join([]string{"postrider rewind", r.Run, "--tenant", r.Tenant, "--to",
		strconv.FormatInt(r.Readable, 10)}, " ")
	return "salvage the database first if the file check fails, then run " + command
}
