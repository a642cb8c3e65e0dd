// Package bench implements postrider bench, which measures the performance of this machine's disk and of a broker. It runs the
// same components as serve and fold, with the same durability, on temporary databases. The Go benchmarks behind
// docs/internals/benchmarks.md use the same Node and Step.
package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/relay"
)

const (
	concurrentRuns = 64     // runs in the ManyRuns measurement
	maxSteps       = 50_000 // per measurement; a step writes 2.5 KB, and a fast machine must not fill its disk
	requiredDisk   = 200e6  // bytes that all measurements need together
	stepInterval   = 5 * time.Millisecond
)

// Options configures Run. All fields except Broker are required.
type Options struct {
	Dir      string        // directory in which Run creates, and later removes, a temporary directory
	Duration time.Duration // approximate maximum duration of each measurement
	Broker   mqtt.Options  // if the URL is empty, Run starts an embedded broker
	Topics   record.Topics // Run publishes under a random level below the root, where no node or fold subscribes
	Log      *slog.Logger
	Progress func(what string, done, of int) // called before each measurement
}

// Result holds the measurements of Run.
type Result struct {
	Fsync            []time.Duration // sorted times to overwrite 4 KiB of a file and fsync it
	OneRun, ManyRuns float64         // steps per second with one run and with 64 runs
	PureRun          float64         // steps per second with one run of a pure agent
	Drain            float64         // records acknowledged in the outbox per second
	Latency          []time.Duration // sorted, one per event: from the recorded time of the step's transaction to the fold's
}

// Run takes all measurements and leaves nothing behind on the disk or the broker. If it cannot connect to the broker, it returns
// an error before measuring anything.
func Run(ctx context.Context, o Options) (r Result, err error) {
	if o.Broker.Broker == "" {
		broker, err := devbroker.Start("", o.Log)
		if err != nil {
			return r, err
		}
		defer broker.Close()
		o.Broker.Broker = broker.URL()
	}

	name := "bench-" + strings.ToLower(rand.Text()[:8])
	o.Topics.Root += "/" + name
	// Never use the given client ID unchanged: it may come from a node's environment, and the broker would disconnect that node.
	o.Broker.ClientID = cmp.Or(o.Broker.ClientID, "postrider") + "-" + name
	if err := clearSession(ctx, o.Broker); err != nil {
		return r, err
	}

	if o.Dir, err = os.MkdirTemp(o.Dir, "postrider-bench-"); err != nil {
		return r, fmt.Errorf("create benchmark directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.Dir)) }()
	if d, err := sqlite.DiskOf(filepath.Join(o.Dir, "steps.db")); err == nil && d.FreeBytes < requiredDisk {
		return r, fmt.Errorf("%w: %.0f MB free in %s, but the benchmark needs %.0f MB", sqlite.ErrFull, d.FreeBytes/1e6, filepath.Dir(o.Dir), requiredDisk/1e6)
	}

	n, err := o.open(ctx, "steps.db")
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, n.Store.Close()) }()

	all := []struct {
		what    string
		measure func() error
	}{
		{"fsync", func() (err error) { r.Fsync, err = o.fsync(ctx); return err }},
		{"steps of one run", func() (err error) { r.OneRun, err = o.steps(ctx, n, 1); return err }},
		{"steps of one pure run", func() (err error) { r.PureRun, err = o.pureSteps(ctx); return err }},
		{"steps of 64 runs", func() (err error) { r.ManyRuns, err = o.steps(ctx, n, concurrentRuns); return err }},
		{"drain", func() (err error) { r.Drain, err = n.Drain(ctx, o.relay(n), o.Duration); return err }},
		{"commit to fold", func() (err error) { r.Latency, err = o.latency(ctx); return err }},
	}

	for i, m := range all {
		o.Progress(m.what, i, len(all))
		if err := m.measure(); err != nil {
			return r, fmt.Errorf("measure %s: %w", m.what, err)
		}
	}
	return r, nil
}

// clearSession connects with a clean session and disconnects, which removes the client ID's persistent session.
func clearSession(ctx context.Context, broker mqtt.Options) error {
	c, err := mqtt.Dial(ctx, broker)
	if err == nil {
		c.Close()
	}
	return err
}

func (o Options) open(ctx context.Context, file string) (*Node, error) {
	return Open(ctx, filepath.Join(o.Dir, file), sqlite.Options{Logger: o.Log})
}

func (o Options) relay(n *Node) *relay.Relay {
	return n.Relay(o.Broker, o.Topics, relay.Options{Logger: o.Log})
}
