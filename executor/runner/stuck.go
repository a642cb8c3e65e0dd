package runner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"postrider/internal/sqlite"
)

// returnTime is how long a tool may take to return after its timeout, for example to end its processes.
const returnTime = 5 * time.Second

// invocations returns the attempts whose tools have not returned, by tool and then by deadline.
func (r *Runner) invocations() (all []*invocation) {
	for _, value := range r.invoked.Range {
		all = append(all, value.(*invocation))
	}
	slices.SortFunc(all, func(a, b *invocation) int {
		return cmp.Or(cmp.Compare(a.Tool, b.Tool), a.deadline.Compare(b.deadline))
	})
	return all
}

// Stuck describes each tool that ignores its timeout, each whose calls have had MaxAttempts without an outcome, and each
// whose transactions fail.
func (r *Runner) Stuck(ctx context.Context) (problems []string) {
	var last string
	for _, c := range r.invocations() {
		if c.Tool != last && time.Since(c.deadline) > returnTime {
			last = c.Tool
			problems = append(problems, fmt.Sprintf("tool %s has not returned from call %s after its timeout; "+
				"if it is deadlocked, restart the node", c.Tool, c.Key))
		}
	}

	type failing struct {
		tool, oldest  string
		count         int64
		transactional bool
	}
	tools, err := sqlite.All(ctx, r.store, "list the calls that keep failing", `SELECT tool, min(ulid), count(*), transactional IS 1
		FROM call INDEXED BY call_unfinished
		WHERE finished = 0 AND failures >= iif(transactional IS 1, 1, ?)
		GROUP BY tool, transactional
		ORDER BY tool`,
		[]any{r.o.MaxAttempts},
		func(f *failing) []any { return []any{&f.tool, &f.oldest, &f.count, &f.transactional} })
	if err != nil {
		return append(problems, err.Error())
	}

	for _, f := range tools {
		problem := fmt.Sprintf("has left the outcome of %d or more attempts unknown", r.o.MaxAttempts)
		if f.transactional {
			problem = "cannot commit its transaction"
		}
		problems = append(problems, fmt.Sprintf("tool %s %s (calls: %d; see postrider calls show %s)",
			f.tool, problem, f.count, f.oldest))
	}
	return problems
}
