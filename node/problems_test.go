package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"postrider/fold"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/web/httpapi"
)

// problemChange is a report that differs from the one before.
type problemChange struct {
	at       time.Duration
	problems []control.Problem
}

// timedChecks are readiness checks whose results depend on the time since the start.
type timedChecks map[string]func(time.Duration) (string, error)

// changesDuring returns what a node with these checks reports in a period of simulated time.
func (c timedChecks) changesDuring(t *testing.T, period time.Duration) (changes []problemChange) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var h httpServer
		for name, result := range c {
			h.check(name, func(context.Context) (string, error) { return result(time.Since(start)) })
		}

		ctx, cancel := context.WithTimeout(t.Context(), period)
		defer cancel()
		var last []control.Problem
		must(t, watchProblems(ctx, h.checks, nil, func(problems []control.Problem) {
			if !slices.Equal(problems, last) {
				last, changes = problems, append(changes, problemChange{time.Since(start), problems})
			}
		}))
	})
	return changes
}

func degradedBetween(from, to time.Duration) func(time.Duration) (string, error) {
	return func(now time.Duration) (string, error) {
		if now < from || now >= to {
			return "", nil
		}
		return fmt.Sprintf("%.1f MiB are free", (to - now).Minutes()), nil
	}
}

func failingFrom(from time.Duration) func(time.Duration) (string, error) {
	return func(now time.Duration) (string, error) {
		if now < from {
			return "", nil
		}
		return "", errors.New("full")
	}
}

func TestStartupAndUplinkOutageAreNotReported(t *testing.T) {
	changes := timedChecks{
		"executor": degradedBetween(0, 10*time.Second),
		"agents":   degradedBetween(0, time.Second),
		"relay":    degradedBetween(0, 10*time.Minute),
		"inbound":  degradedBetween(0, 10*time.Minute+30*time.Second),
		"delivery": degradedBetween(0, time.Hour),
	}.changesDuring(t, time.Hour)
	if len(changes) > 0 {
		t.Errorf("reported %v", changes)
	}
}

func TestRestartOnAFullDiskIsNoRecovery(t *testing.T) {
	changes := timedChecks{"inputs": failingFrom(0)}.changesDuring(t, time.Minute)
	if got, want := fmt.Sprint(changes), "[{0 [{inputs refusing full}]}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestChangingNumbersAreReportedHourly(t *testing.T) {
	const end = 150 * time.Minute
	changes := timedChecks{"disk": degradedBetween(0, end)}.changesDuring(t, 5*time.Hour)
	if len(changes) != 4 || changes[3].at != end || changes[3].problems != nil {
		t.Errorf("got %v, want a report, two updates and the recovery", changes)
	}
}

func TestFlappingIsLimitedAndDelaysNoFailure(t *testing.T) {
	const failsAt = 3*time.Hour + 5*time.Minute
	changes := timedChecks{
		"agents": func(now time.Duration) (string, error) { return degradedBetween(0, 30*time.Second)(now % time.Minute) },
		"store":  failingFrom(failsAt),
	}.changesDuring(t, 6*time.Hour)

	if limit := reportBurst + int(6*time.Hour/reportInterval) + 3; len(changes) > limit {
		t.Errorf("%d reports, want at most %d", len(changes), limit)
	}
	if !slices.ContainsFunc(changes, func(c problemChange) bool {
		return c.at == failsAt+sampleInterval && c.problems[0].Check == "store"
	}) {
		t.Errorf("the failure was not reported at its second sample: %v", changes)
	}
}

func TestErrorsOfAgentsAndToolsAreNotPublished(t *testing.T) {
	got := problemsOf([]httpapi.CheckResult{
		{Name: "calls", Status: "degraded", Detail: "https://bank.example/?key=hunter2: connection refused"},
		{Name: "new", Status: "failing", Detail: "hunter2"},
	})
	want := "[{calls degraded tool calls cannot be performed (connection refused)} " +
		"{new failing the check does not pass (see the log)}]"
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestProblemReachesTheFold(t *testing.T) {
	t.Parallel()
	for _, separate := range []bool{false, true} {
		t.Run(fmt.Sprint("separate relay: ", separate), func(t *testing.T) {
			t.Parallel()
			broker, path, o := startBroker(t), newPath(t), echoOptions(t)
			foldPath, log := filepath.Join(t.TempDir(), "fold.db"), o.Logger
			f, err := fold.Open(t.Context(), foldPath, fold.Options{Store: sqlite.Options{Create: true}})
			must(t, err)
			defer f.Close()
			start(t, func(ctx context.Context) error {
				return RunFold(ctx, foldPath, FoldOptions{Broker: broker, Logger: log})
			})

			if !separate {
				o.Broker = broker
			}
			n := open(t, path, o)
			n.http.watch("disk", func(context.Context) (string, error) { return "over budget", nil })
			start(t, n.Run)
			if separate {
				start(t, func(ctx context.Context) error { return RunRelay(ctx, path, RelayOptions{Broker: broker, Logger: log}) })
			}

			testkit.EventuallyEvery(t, 100*time.Millisecond, "the report", func() bool {
				nodes, _, err := f.Nodes(t.Context(), "", 1)
				must(t, err)
				return len(nodes) == 1 && nodes[0].Health != nil &&
					fmt.Sprint(nodes[0].Health.Problems) == "[{disk degraded over budget}]"
			})
		})
	}
}
