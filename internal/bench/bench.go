// Package bench is `postrider bench`: what this machine's disk, and a broker, allow. It measures the parts that serve and fold
// are made of, as durable as ever, on databases of its own. The Go benchmarks behind README's table use the same Node and the
// same Step.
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

	"postrider/internal/devbroker"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/relay"
)

const (
	concurrentRuns = 64     // runs
	maxSteps       = 50_000 // of one measurement: with 2.5 KB each, a fast machine must not fill its disk
	requiredDisk   = 200e6  // bytes that all of them take
	stepInterval   = 5 * time.Millisecond
)

// Options of Run; all but Broker are required.
type Options struct {
	Dir      string        // on whose disk a folder is made, and removed
	Duration time.Duration // about how long each of the measurements takes, at the most
	Broker   mqtt.Options  // without a URL: one in this process
	Topics   record.Topics // all topics are in a level of their own below its root, where no node and no fold listens
	Log      *slog.Logger
	Progress func(what string, done, of int) // before each measurement
}

// Result is what Run has measured.
type Result struct {
	Fsync            []time.Duration // sorted: writing 4 KiB over a part of a file, and its fsync
	OneRun, ManyRuns float64         // steps a second, of one run and of 64
	Drain            float64         // records a second that are acknowledged in the outbox
	Latency          []time.Duration // sorted, of each event: from the recorded time of its step's transaction to that of the fold's
}

// Run measures, and leaves nothing behind, on the disk or at the broker. A broker that cannot be used is an error before
// anything is measured.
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
	// Never the given id itself: it may come from the environment of a node, whose session would be cut.
	o.Broker.ClientID = cmp.Or(o.Broker.ClientID, "postrider") + "-" + name
	if err := clearSession(ctx, o.Broker); err != nil {
		return r, err
	}
	if o.Dir, err = os.MkdirTemp(o.Dir, "postrider-bench-"); err != nil {
		return r, fmt.Errorf("make a folder to measure in: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.Dir)) }()
	if d, err := sqlite.DiskOf(filepath.Join(o.Dir, "steps.db")); err == nil && d.FreeBytes < requiredDisk {
		return r, fmt.Errorf("%w: %.0f MB are left in %s, and it takes %.0f to measure", sqlite.ErrFull, d.FreeBytes/1e6, filepath.Dir(o.Dir), requiredDisk/1e6)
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
