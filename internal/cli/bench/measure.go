package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"postrider/fold"
	"postrider/internal/sqlite"
)

// fsync times page writes, each followed by an fsync. It overwrites a preallocated file sequentially and wraps around, as SQLite
// does with a WAL that has reached its full size. The result is sorted.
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

	for end := time.Now().Add(o.Duration); err == nil && (len(took) == 0 || len(took) < most && time.Now().Before(end)); {
		begin := time.Now()
		err = cmp.Or(write(len(took)), f.Sync(), context.Cause(ctx))
		took = append(took, time.Since(begin))
	}

	slices.Sort(took)
	return took, err
}

// steps measures steps per second. It doubles the number of steps in each round, because a commit may take anything from a
// microsecond to 100 ms depending on the disk. It returns the rate of the last and longest round.
func (o Options) steps(ctx context.Context, n *Node, runs int) (rate float64, err error) {
	begin := time.Now()
	for steps := 4 * runs; rate == 0 || 2*steps < maxSteps && time.Since(begin) < o.Duration/2; steps *= 2 {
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

// pureSteps is steps for one run of a pure agent. It uses a database of its own and removes it, to stay within requiredDisk.
func (o Options) pureSteps(ctx context.Context) (rate float64, err error) {
	n, err := o.open(ctx, "pure.db")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, n.Store.Close(), os.Remove(n.Store.Path())) }()

	n.Pure = true
	return o.steps(ctx, n, 1)
}

// latency measures the time from an event's commit to its arrival in a fold. It uses a new node without a backlog and starts at
// most one step per stepInterval while the relay and the fold are running.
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
	defer func() { err = cmp.Or(err, clearSession(context.WithoutCancel(ctx), broker)) }()
	if err := sub.Announce(ctx); err != nil {
		return nil, err
	}

	r := o.relay(n)
	events := int64(1) // run.started
	pace := func(ctx context.Context, duration time.Duration) error {
		steps, err := n.pace(ctx, stepInterval, duration, r.Notify)
		if err != nil {
			return err
		}
		events += 2 * int64(len(steps))
		var missing int64
		err = waitForZero(ctx, func() (int64, error) {
			err := f.Reader().QueryRowContext(ctx, "SELECT ? - count(*) FROM record", events).Scan(&missing)
			return missing, err
		})
		if err != nil {
			return fmt.Errorf("%d of %d events did not arrive through the broker (check that this user may publish and subscribe under %s): %w", missing, events, o.Topics.Root, err)
		}
		return nil
	}

	err = RunWithBackground(ctx, sub.Run, func(ctx context.Context) error {
		return RunWithBackground(ctx, r.Run, func(ctx context.Context) error {
			if err := pace(ctx, 0); err != nil { // step 1 waits for the relay and the fold to connect, so it is not measured
				return err
			}
			return pace(ctx, o.Duration)
		})
	})
	if err != nil {
		return nil, err
	}

	return foldLatencies(ctx, f)
}

func foldLatencies(ctx context.Context, f *fold.Fold) (took []time.Duration, err error) {
	err = sqlite.EachRow(ctx, f.Reader(), "read latencies",
		"SELECT arrived_us - recorded_us FROM record WHERE step > 1 ORDER BY 1", nil, func(rows *sql.Rows) error {
			var us int64
			if err := rows.Scan(&us); err != nil {
				return err
			}
			took = append(took, time.Duration(us)*time.Microsecond)
			return nil
		})
	return took, err
}
