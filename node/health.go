package node

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/trait"
	"postrider/outbox"
)

// maxDamageListed limits the entries in the detail of the readiness check "damage". It exceeds the number of records
// that fit into one page.
const maxDamageListed = 100

// damageCheck returns the readiness check that names the damaged branches. They make the process degraded and not
// failing, because all other runs still work.
func damageCheck(db *database) func(context.Context) (degraded string, err error) {
	box := outbox.New(db.store, db.id.Name)
	return func(ctx context.Context) (string, error) {
		damage, err := box.Damaged(ctx)
		if err != nil || len(damage) == 0 {
			return "", err
		}

		var lines []string
		for _, d := range damage[:min(len(damage), maxDamageListed)] {
			lines = append(lines, d.String())
		}
		if more := len(damage) - len(lines); more > 0 {
			lines = append(lines, fmt.Sprintf("and %d more", more))
		}
		return strings.Join(lines, "; ") + "; run postrider doctor for the steps to recover", nil
	}
}

// reportCheck returns the readiness check for a problem that a side file of the database describes.
func reportCheck(db *database, r sqlite.Report) func(context.Context) (degraded string, err error) {
	return func(context.Context) (string, error) {
		if problem, remedy := r.Describe(db.store.Path()); problem != "" {
			return problem + "; " + remedy, nil
		}
		return "", nil
	}
}

// checkAgents is the readiness check that names the unavailable agents, and the apps that are delayed or that a
// restart would break.
func (n *Node) checkAgents(context.Context) (degraded string, err error) {
	var all []string
	if outages := n.executor.Outages(); outages != "" {
		all = append(all, outages)
	}
	for _, name := range slices.Sorted(maps.Keys(n.o.Agents)) {
		if reporter := trait.Of(n.o.Agents[name]).HangReporter; reporter != nil {
			all = append(all, reporter.HangingFunctions()...)
		}
	}
	if apps := n.o.apps.Checker; apps != nil {
		all = append(append(all, apps.FailedReloads()...), apps.ResidentProblems()...)
	}
	return strings.Join(all, "; "), nil
}

// checkBlocked is the readiness check that names the runs in which a failure holds up a due timer or a later call.
func (n *Node) checkBlocked(ctx context.Context) (degraded string, err error) {
	blocked, err := query.DescribeBlocked(ctx, n.db.store)
	if err != nil { // as in checkLag
		return err.Error(), nil //nolint:nilerr // reported as degraded
	}
	return strings.Join(blocked, "; "), nil
}

// checkFailures is the readiness check that names the devices without a working run, and the recent failures of unattended
// agents.
func (n *Node) checkFailures(ctx context.Context) (degraded string, err error) {
	unwatched, err := setup.UnwatchedDevices(ctx, n.db.store, n.describeAgents())
	if err != nil { // as in checkLag
		unwatched = []string{err.Error()}
	}
	return strings.Join(slices.Concat(unwatched, n.executor.Failures(), n.runner.Failures()), "; "), nil
}

// attachApps lets the apps check the unfinished runs, and adds the readiness check and the metric for the result.
func (n *Node) attachApps(ctx context.Context) {
	stranded := func() (runs int, description string) { return 0, "" }
	if apps := n.o.apps.Checker; apps != nil {
		apps.Attach(ctx, executor.UnfinishedRuns(n.db.store))
		stranded = apps.Stranded
	}

	n.http.watch("stranded", func(context.Context) (string, error) {
		_, description := stranded()
		return description, nil
	})
	n.http.metrics.MustRegister(strandedGauge(stranded))
}

func strandedGauge(stranded func() (runs int, description string)) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "postrider_stranded_runs",
		Help: "Unfinished runs that the code of their app cannot continue.",
	}, func() float64 {
		runs, _ := stranded()
		return float64(runs)
	})
}

// newFoldTracker returns the tracker of a database's known folds, and adds its metrics and health checks to http.
func newFoldTracker(db *database, log *slog.Logger, http *httpServer) *outbox.FoldTracker {
	folds := outbox.NewFoldTracker(outbox.New(db.store, db.id.Name), log)
	http.metrics.MustRegister(folds)
	http.watch("retention", func(context.Context) (string, error) { return folds.Health(), nil })
	http.watch("delivery", func(ctx context.Context) (string, error) { return folds.Overdue(ctx), nil })
	return folds
}
