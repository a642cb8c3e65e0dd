package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

// Of the paused and the ended runs, a finding names only a few. It chooses the paused ones among the first by name.
const (
	namedRuns      = 3
	examinedPaused = 1000
)

// checkQueues adds the inputs that wait for too long to the finding "runs": those of paused runs, of agents that are
// falling behind, and of runs that have ended.
func checkQueues(ctx context.Context, store *sqlite.Store, runs Finding) Finding {
	for _, check := range []func(context.Context, *sqlite.Store) (detail, hint string, err error){
		describePaused, describeLag, describeLeftovers,
	} {
		detail, hint, err := check(ctx, store)
		if err != nil {
			return failedCheck("runs", err)
		}
		if detail != "" {
			runs.State, runs.Detail = StateWarn, runs.Detail+"; "+detail
			runs.Hint = strings.TrimPrefix(runs.Hint+"; "+hint, "; ")
		}
	}
	return runs
}

func describePaused(ctx context.Context, store *sqlite.Store) (detail, hint string, err error) {
	page, err := query.FindRuns(ctx, store, query.RunFilter{Status: "paused", Limit: examinedPaused})
	queued := slices.DeleteFunc(page.Runs, func(r query.RunInfo) bool { return r.Pending == 0 })
	slices.SortStableFunc(queued, func(a, b query.RunInfo) int { return cmp.Compare(b.Pending, a.Pending) })

	var lines []string
	for _, r := range queued[:min(len(queued), namedRuns)] {
		lines = append(lines,
			fmt.Sprintf("paused run %s/%s has %s", r.Tenant, r.Run, ops.DescribeQueue(r.Pending, r.OldestDueUS)))
	}
	return strings.Join(lines, "; "),
		"to resume a run without its old inputs, run postrider runs resume RUN --drop-older DURATION", err
}

func describeLag(ctx context.Context, store *sqlite.Store) (detail, hint string, err error) {
	behind, err := ops.Behind(ctx, store)
	return ops.DescribeLag(behind),
		"check that the node runs the agent, then speed it up or skip stale MQTT inputs with --latest or --max-age", err
}

func describeLeftovers(ctx context.Context, store *sqlite.Store) (detail, hint string, err error) {
	left, err := query.ReadLeftovers(ctx, store, namedRuns)
	if err != nil || left.Runs == 0 {
		return "", "", err
	}

	var names []string
	for _, r := range left.Newest {
		names = append(names, r.Tenant+"/"+r.Run)
	}
	if more := left.Runs - int64(len(names)); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}

	return fmt.Sprintf("inputs left pending by ended runs: %d (%s)", left.Inputs, strings.Join(names, ", ")),
		"list an ended run's inputs with postrider inbox ls --run RUN, " +
			"then deliver them with runs reopen or rewind (a finished workflow needs the rewind), " +
			"or discard them with inbox drop --pending --run RUN", nil
}
