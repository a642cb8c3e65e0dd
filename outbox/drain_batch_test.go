package outbox

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/sqlsteps"
	"postrider/internal/test/testkit"
)

const batchDelay = 5 * time.Minute

// batchFixture is a cursor that collects batches, with clocks that only the test moves.
type batchFixture struct {
	*fixture
	cursor        Cursor
	elapsed, jump atomic.Int64 // durations
}

func newBatchFixture(t *testing.T, path string) *batchFixture {
	b := &batchFixture{}
	start := time.Now()
	clocks := sqlite.Clocks{
		Wall:   func() time.Time { return start.Add(time.Duration(b.elapsed.Load() + b.jump.Load())) },
		Uptime: func() time.Duration { return time.Duration(b.elapsed.Load()) },
	}

	b.fixture = newFixtureOn(t, testkit.OpenStore(t, path, "n1", sqlite.Options{Clocks: clocks}))
	b.cursor.Batch(batchDelay)
	b.read()
	return b
}

func (b *batchFixture) pass(d time.Duration) { b.elapsed.Add(int64(d)) }

// read drains everything that does not wait, with the small limits of a slow link.
func (b *batchFixture) read() (all []Item) {
	b.t.Helper()
	for {
		items, err := b.Drain(context.Background(), "", &b.cursor, 4)
		if err != nil {
			b.t.Fatalf("drain: %v", err)
		}
		if len(items) == 0 {
			return all
		}
		all = append(all, items...)
	}
}

// openBatches returns new branches that have returned one event, and in which a second waits.
func (b *batchFixture) openBatches(n int) (branches []int64) {
	b.t.Helper()
	for range n {
		branches = append(branches, b.root("t"))
	}

	for _, want := range []int{n, 0} {
		heads := map[int64]Head{}
		b.write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
			for i := 0; i < n && err == nil; i++ {
				heads[branches[i]], err = b.append(ctx, tx, branches[i], []record.Record{event("1")})
			}
			return err
		})
		maps.Copy(b.heads, heads)
		if got := len(b.read()); got != want {
			b.t.Fatalf("read %d records, want %d", got, want)
		}
	}
	return branches
}

func TestBatchIsDueDespiteAClockJump(t *testing.T) {
	t.Parallel()
	for _, jump := range []time.Duration{-24 * time.Hour, -time.Hour, 24 * time.Hour} {
		b := newBatchFixture(t, t.TempDir()+"/node.db")
		branch := b.openBatches(1)[0]

		b.jump.Store(int64(jump))
		b.pass(time.Minute)
		b.fill(branch, 1)
		if items, left := b.read(), b.UntilBatch(&b.cursor); len(items) != 0 || left != batchDelay-time.Minute {
			t.Errorf("jump of %s: got %d records, and the batch is due in %s", jump, len(items), left)
		}

		b.jump.Store(int64(2 * jump))
		b.pass(batchDelay - time.Minute)
		b.fill(branch, 1)
		if got := lsns(b.read(), branch); !slices.Equal(got, upTo(2, 4)) {
			t.Errorf("jump of %s: got records %v after the delay, want 2 to 4", jump, got)
		}

		b.fill(branch, 1)
		b.jump.Store(int64(3 * jump)) // before the event is first read
		if items, left := b.read(), b.UntilBatch(&b.cursor); len(items) == 0 && left > batchDelay {
			t.Errorf("jump of %s: the next batch is due in %s", jump, left)
		}
	}
}

func TestCostOfADrainDoesNotDependOnOpenBatches(t *testing.T) {
	t.Parallel()
	cost := func(runs, events int) (steps int) {
		counter, path := sqlsteps.New(t)
		b := newBatchFixture(t, path)
		branch := b.openBatches(runs)[0]
		b.fill(branch, events)
		b.read()

		b.fill(branch, 1)
		counter.Take()
		b.read()
		for _, n := range counter.Take() {
			steps += n
		}
		return steps
	}

	if few, many := cost(2, 1), cost(maxShortlist+50, 49); many > few+few/10 {
		t.Errorf("a new event costs %d steps with two short batches, and %d with many and a long one", few, many)
	}
}

func TestOpenBatchesAreBounded(t *testing.T) {
	t.Parallel()
	b := newBatchFixture(t, t.TempDir()+"/node.db")
	branch := b.root("t")
	b.fill(branch, 1)
	b.read()
	for other := range int64(maxOpenBatches) {
		b.cursor.batching.start(-1-other, &openBatch{dueUS: b.store.SteadyUS() + batchDelay.Microseconds()})
	}

	b.fill(branch, 1)
	if got := len(b.read()); got != 1 {
		t.Errorf("read %d records, want the one for which no batch is left", got)
	}

	b.pass(batchDelay)
	b.read()
	if c := b.cursor.batching; len(c.open)+len(c.closed)+len(c.active) != 0 {
		t.Errorf("the cursor remembers %d, %d and %d branches without a backlog", len(c.open), len(c.closed), len(c.active))
	}
}

// Whatever is committed, acknowledged or returned, Drain keeps each branch's order, and only recent events wait.
func TestOnlyRecentEventsWait(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		b := newBatchFixture(t, t.TempDir()+"/node.db")
		b.t = rt
		fence := b.lease()
		live := []int64{b.root("a"), b.root("a"), b.root("b")}
		read := map[int64]int64{} // the last LSN, by branch
		var unacked []Item

		take := func(items []Item) {
			for _, it := range items {
				if it.LSN != read[it.Branch]+1 {
					rt.Fatalf("record %d of branch %d follows %d", it.LSN, it.Branch, read[it.Branch])
				}
				read[it.Branch] = it.LSN
			}
			unacked = append(unacked, items...)
		}
		run := rapid.IntRange(0, len(live)-1)

		rt.Repeat(map[string]func(*rapid.T){
			"events": func(rt *rapid.T) {
				b.fill(live[run.Draw(rt, "run")], rapid.SampledFrom([]int{1, 2, 30, 64, 150}).Draw(rt, "n"))
			},
			"message": func(rt *rapid.T) { b.add(live[run.Draw(rt, "run")], message("m"), event("1")) },
			"pass":    func(rt *rapid.T) { b.pass(time.Duration(rapid.IntRange(1, 200).Draw(rt, "s")) * time.Second) },
			"rewind": func(rt *rapid.T) {
				i := run.Draw(rt, "run")
				b.fill(live[i], 2)
				at := b.heads[live[i]].LSN - 1
				live[i] = b.rewind(live[i], at)
				read[live[i]] = at
			},
			"ack": func(rt *rapid.T) {
				var marks []Shipped
				for _, it := range slices.Backward(unacked) {
					marks = append(marks, shippedUpTo(it))
				}
				if err := b.Ack(context.Background(), fence, marks); err != nil {
					rt.Fatal(err)
				}
				for _, m := range marks {
					b.cursor.Settle(m.Branch, m.LSN)
				}
				unacked = nil
			},
			"return": func(rt *rapid.T) {
				items, err := b.Drain(context.Background(), "", &b.cursor, 100)
				if err != nil {
					rt.Fatal(err)
				}
				n := rapid.IntRange(0, len(items)).Draw(rt, "sent")
				take(items[:n])
				b.cursor.Return(items[n:])
			},
			"drain": func(rt *rapid.T) {
				take(b.read())
				for branch := range b.heads {
					const waiting = ` FROM outbox o JOIN branch b ON b.id = o.branch
						WHERE b.id = ? AND o.lsn > ? AND o.lsn <= b.exportable`
					n := b.queryInt("SELECT count(*)"+waiting, branch, read[branch])
					overdue := b.queryInt("SELECT count(*)"+waiting+" AND (o.kind <> 1 OR o.recorded_us < ?)",
						branch, read[branch], b.store.NowUS()+b.UntilBatch(&b.cursor).Microseconds()-batchDelay.Microseconds())
					if n >= record.MaxBatchEvents || overdue > 0 || n > 0 && !slices.Contains(live, branch) {
						rt.Fatalf("%d records of branch %d wait, of which %d should not", n, branch, overdue)
					}
				}
			},
		})
	})
}
