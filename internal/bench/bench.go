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
	"slices"
	"strings"
	"time"

	"postrider/fold"
	"postrider/internal/devbroker"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/relay"
)

const (
	together  = 64     // runs
	mostSteps = 50_000 // of one measurement: with 2.5 KB each, a fast machine must not fill its disk
	room      = 200e6  // bytes that all of them take
	stepEvery = 5 * time.Millisecond
)

// Options of Run; all but Broker are required.
type Options struct {
	Dir      string        // on whose disk a folder is made, and removed
	For      time.Duration // about how long each of the measurements takes, at the most
	Broker   mqtt.Options  // without a URL: one in this process
	Topics   record.Topics // all topics are in a level of their own below its root, where no node and no fold listens
	Log      *slog.Logger
	Progress func(what string, done, of int) // before each measurement
}

// Result is what Run has measured.
type Result struct {
	Fsync           []time.Duration // sorted: writing 4 KiB over a part of a file, and its fsync
	Alone, Together float64         // steps a second, of one run and of 64
	Drain           float64         // records a second that are acknowledged in the outbox
	Latency         []time.Duration // sorted, of each event: from the recorded time of its step's transaction to that of the fold's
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
	if err := visit(ctx, o.Broker); err != nil {
		return r, err
	}
	if o.Dir, err = os.MkdirTemp(o.Dir, "postrider-bench-"); err != nil {
		return r, fmt.Errorf("make a folder to measure in: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.Dir)) }()
	if d, err := sqlite.DiskOf(filepath.Join(o.Dir, "steps.db")); err == nil && d.Room < room {
		return r, fmt.Errorf("%w: %.0f MB are left in %s, and it takes %.0f to measure", sqlite.ErrFull, d.Room/1e6, filepath.Dir(o.Dir), room/1e6)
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
		{"steps of one run", func() (err error) { r.Alone, err = o.steps(ctx, n, 1); return err }},
		{"steps of 64 runs", func() (err error) { r.Together, err = o.steps(ctx, n, together); return err }},
		{"drain", func() (err error) { r.Drain, err = n.Drain(ctx, o.relay(n), o.For); return err }},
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

// visit connects with a clean session, which ends a kept one of that client id, and leaves.
func visit(ctx context.Context, broker mqtt.Options) error {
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

// fsync writes as into a WAL that has its size: one page after the other, round and round.
func (o Options) fsync(ctx context.Context) (took []time.Duration, err error) {
	const page, pages, most = 4096, 256, 2000
	f, err := os.Create(filepath.Join(o.Dir, "fsync"))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data := make([]byte, page)
	write := func(i int) error {
		_, _ = rand.Read(data[:8]) // never fails
		_, err := f.WriteAt(data, int64(i%pages*page))
		return err
	}
	for i := range pages {
		err = cmp.Or(err, write(i))
	}
	err = cmp.Or(err, f.Sync())
	for end := time.Now().Add(o.For); err == nil && (len(took) == 0 || len(took) < most && time.Now().Before(end)); {
		begin := time.Now()
		err = cmp.Or(write(len(took)), f.Sync(), context.Cause(ctx))
		took = append(took, time.Since(begin))
	}
	slices.Sort(took)
	return took, err
}

// steps takes rounds that double, since a disk may need a microsecond or a tenth of a second. The last and longest one counts.
func (o Options) steps(ctx context.Context, n *Node, runs int) (rate float64, err error) {
	begin := time.Now()
	for steps := 4 * runs; rate == 0 || 2*steps < mostSteps && time.Since(begin) < o.For/2; steps *= 2 {
		if err := n.Feed(ctx, runs, steps); err != nil {
			return 0, err
		}
		took, err := n.Steps(ctx, Step, 0, steps)
		if err != nil {
			return 0, err
		}
		rate = float64(steps) / took.Seconds()
	}
	return rate, nil
}

// latency has a node without a backlog take steps at ease, beside its relay and a fold.
func (o Options) latency(ctx context.Context) (took []time.Duration, err error) {
	n, err := o.open(ctx, "paced.db")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.Store.Close()) }()
	f, err := fold.Open(ctx, filepath.Join(o.Dir, "fold.db"), fold.Options{Store: sqlite.Options{Create: true, Logger: o.Log}})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	broker := o.Broker
	broker.ClientID += "-fold"
	sub, err := fold.NewSubscriber(f, fold.SubscriberOptions{Broker: broker, Topics: o.Topics})
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(err, visit(context.WithoutCancel(ctx), broker)) }()
	if err := sub.Announce(ctx); err != nil {
		return nil, err
	}
	r := o.relay(n)
	events := int64(1) // run.started
	pace := func(ctx context.Context, long time.Duration) error {
		steps, err := n.Pace(ctx, stepEvery, long, r.Notify)
		if err != nil {
			return err
		}
		events += 2 * int64(len(steps))
		var missing int64
		err = countDown(ctx, func() (int64, error) {
			err := f.Reader().QueryRowContext(ctx, "SELECT ? - count(*) FROM record", events).Scan(&missing)
			return missing, err
		})
		if err != nil {
			return fmt.Errorf("%d of %d events did not come through the broker (may this user publish and subscribe below %s?): %w", missing, events, o.Topics.Root, err)
		}
		return nil
	}
	err = Beside(ctx, sub.Run, func(ctx context.Context) error {
		return Beside(ctx, r.Run, func(ctx context.Context) error {
			if err := pace(ctx, 0); err != nil { // step 1 waits for both to connect, and does not count
				return err
			}
			return pace(ctx, o.For)
		})
	})
	if err != nil {
		return nil, err
	}
	return arrivals(ctx, f)
}

func arrivals(ctx context.Context, f *fold.Fold) (took []time.Duration, err error) {
	rows, err := f.Reader().QueryContext(ctx, "SELECT arrived_us - recorded_us FROM record WHERE step > 1 ORDER BY 1")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var us int64
		if err := rows.Scan(&us); err != nil {
			return nil, err
		}
		took = append(took, time.Duration(us)*time.Microsecond)
	}
	return took, rows.Err()
}
