package cli

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/cli/bench"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/node"
)

// benchFlags holds the options of bench.
type benchFlags struct {
	Dir    string
	For    time.Duration
	Broker node.Broker // if the URL is empty, bench starts an embedded broker
	Topics record.Topics
}

func (a *app) benchCommand() *cobra.Command {
	var b benchFlags
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure disk and broker performance",
		Long: `Take six measurements:

  fsync            the latency of an fsync on this disk
  one run          steps per second with a single run
  one pure run     the same for an agent with --pure, whose queued steps share commits
  64 runs          steps per second with 64 concurrent runs
  drain            records per second that the relay ships from a backlog
  commit to fold   the latency of an event from its step's transaction to the fold's, at up to 200 steps per second

Each step consumes a previously stored input and commits 1 KiB of state and two 300-byte events, with the same
durability as a real node.

The benchmark uses up to 200 MB in a temporary directory under --dir and removes it afterwards. It publishes as fast
as it can under TOPIC/bench-RANDOM, where no node or fold subscribes. It uses its own client IDs and leaves nothing on
the broker.`,
		Example: "  postrider bench\n  postrider bench --dir /var/lib/postrider --broker tcp://broker:1883 -o json",
		Args:    a.rejectFlags(a.noArgs, "db", "tenant"),
	}
	c.Flags().StringVar(&b.Dir, "dir", ".", "`DIRECTORY` on the disk to measure")
	c.Flags().DurationVar(&b.For, "for", 3*time.Second, "approximate maximum `DURATION` of each measurement, from 100ms to 1m")
	config.AllowVariables(c.Flags(), "dir", "for")
	s := config.Bind(c, config.Bench)

	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := cmp.Or(b.check(), s.Parse(a.Log)); err != nil {
			return err
		}

		b.Broker, b.Topics = s.Broker, s.Topics()
		if !c.Flags().Changed("log-level") {
			a.Log = slog.New(warnings{a.Log.Handler()})
		}
		return untilSignal(c.Context(), a, a.runBench, b)
	}
	return c
}

func (a *app) runBench(ctx context.Context, b benchFlags) (err error) {
	bar := a.progress()
	o := bench.Options{Dir: b.Dir, Duration: b.For, Topics: b.Topics, Log: a.Log,
		Progress: func(what string, done, of int) { bar.show(int64(done), int64(of), what) }}
	if b.Broker.URL != "" {
		if o.Broker, err = cmdkit.BrokerOptions(b.Broker); err != nil {
			return err
		}
	}
	result, err := bench.Run(ctx, o)
	bar.clear()
	if err != nil {
		return cmdkit.WithHint(err, "%s", cmdkit.DiagnosticHint(err))
	}
	return a.printMeasured(result)
}

func (b *benchFlags) check() error {
	if b.Dir == "" {
		return cmdkit.Usagef("--dir must not be empty")
	}
	if b.For < 100*time.Millisecond || b.For > time.Minute {
		return cmdkit.Usagef("--for: %s is not between 100ms and 1m0s", b.For)
	}
	return nil
}

// warnings is a log handler that drops records below the warning level.
type warnings struct{ slog.Handler }

func (w warnings) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (w warnings) WithAttrs(as []slog.Attr) slog.Handler        { return warnings{w.Handler.WithAttrs(as)} }

func (a *app) printMeasured(m bench.Result) error {
	fsync, latency := distributionOf(m.Fsync), distributionOf(m.Latency)
	if a.output != "table" {
		return a.printJSON(ops.Object(
			"fsync", fsync,
			"steps_per_second_alone", int64(m.OneRun),
			"steps_per_second_pure", int64(m.PureRun),
			"steps_per_second_together", int64(m.ManyRuns),
			"drained_records_per_second", int64(m.Drain),
			"commit_to_fold", latency,
		))
	}

	lines := []string{
		"fsync", fsync.String(),
		"one run", fmt.Sprintf("%.0f steps/s", m.OneRun),
		"one pure run", fmt.Sprintf("%.0f steps/s", m.PureRun),
		"64 runs", fmt.Sprintf("%.0f steps/s", m.ManyRuns),
		"drain", fmt.Sprintf("%.0f records/s", m.Drain),
		"commit to fold", latency.String(),
	}
	for _, b := range latency.Histogram {
		bar := strings.Repeat("#", (40*b.Count+latency.Count-1)/latency.Count)
		lines = append(lines, fmt.Sprintf("  up to %g ms", b.UpTo*1e3), strings.TrimRight(fmt.Sprintf("%5d %s", b.Count, bar), " "))
	}
	return a.fields(lines...)
}

// distribution summarizes a set of durations.
type distribution struct {
	Count     int      `json:"count"`
	P50       float64  `json:"p50_seconds"`
	P99       float64  `json:"p99_seconds"`
	Max       float64  `json:"max_seconds"`
	Histogram []bucket `json:"histogram"` // from the first to the last non-empty bucket; the upper bound doubles each time
}

type bucket struct {
	UpTo  float64 `json:"up_to_seconds"`
	Count int     `json:"count"` // not cumulative
}

func distributionOf(sorted []time.Duration) distribution {
	percentile := func(p int) float64 { return sorted[(len(sorted)*p+99)/100-1].Seconds() }
	s := distribution{Count: len(sorted), P50: percentile(50), P99: percentile(99), Max: percentile(100)}
	for upTo, rest := time.Millisecond/8, sorted; len(rest) > 0; upTo *= 2 {
		n, _ := slices.BinarySearch(rest, upTo+1)
		if n > 0 || s.Histogram != nil {
			s.Histogram = append(s.Histogram, bucket{upTo.Seconds(), n})
		}
		rest = rest[n:]
	}
	return s
}

func (s distribution) String() string {
	return fmt.Sprintf("p50 %.2f ms, p99 %.2f ms, max %.2f ms, %d samples", s.P50*1e3, s.P99*1e3, s.Max*1e3, s.Count)
}
