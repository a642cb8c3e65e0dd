package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	lib "modernc.org/sqlite/lib"

	"postrider/internal/test/testsize"
)

var errUnit = errors.New("the unit's own")

// insertNext inserts a row with the next ID.
func insertNext(ctx context.Context, tx *Tx) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO row (data) VALUES ('x')")
	return err
}

func insertBlob(id int64, size int) Unit {
	return func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO row (id, data) VALUES (?, zeroblob(?))", id, size)
		return err
	}
}

func wantAnswers(t *testing.T, got []error, want ...func(error) bool) {
	t.Helper()
	for i, ok := range want {
		if !ok(got[i]) {
			t.Errorf("unit %d: unexpected result %v", i, got[i])
		}
	}
}

func isNil(err error) bool { return err == nil }
func isFull(err error) bool {
	return resultCode(err)&0xff == lib.SQLITE_FULL
}
func is(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

func TestWritesShareACommit(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{MaxGroup: 64})
	before := commitSeq(t, s)
	var units []Unit
	for i := range int64(100) {
		units = append(units, insert(i+1))
	}
	for _, err := range writeGroup(t, s, units...) {
		if err != nil {
			t.Error(err)
		}
	}
	if n := commitSeq(t, s) - before; n != 3 { // the blocking transaction, 64 units, 36 units
		t.Errorf("%d commits for 100 units, want 3", n)
	}
}

func TestWriteReturnsAfterTheCommit(t *testing.T) {
	t.Parallel()
	var ran []int64
	var committed sync.Map
	s := newStore(t, Options{fault: func(point string) error {
		if point == "committed" { // COMMIT has returned
			for _, id := range ran {
				committed.Store(id, true)
			}
			ran = nil
		}
		return nil
	}})
	var wg sync.WaitGroup
	for g := range int64(20) {
		wg.Go(func() {
			for i := range int64(10) {
				id := 100*(g+1) + i
				err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
					ran = append(ran, id)
					return insert(id)(ctx, tx)
				})
				if _, ok := committed.Load(id); !ok || err != nil {
					t.Errorf("row %d: Write returned %v, want nil after its COMMIT", id, err)
				}
				if !hasRow(t, s, id) {
					t.Errorf("row %d is not visible after Write returned", id)
				}
			}
		})
	}
	wg.Wait()
}

func TestCancelledWhileQueuedNeverRuns(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	running, release := make(chan struct{}), make(chan struct{})
	holder := make(chan error, 1)
	go func() {
		holder <- s.Write(context.Background(), func(context.Context, *Tx) error { close(running); <-release; return nil })
	}()
	<-running
	cause := errors.New("nobody waits any more")
	ctx, cancel := context.WithCancelCause(t.Context())
	queued := make(chan error, 1)
	var ran atomic.Bool
	go func() {
		queued <- s.Write(ctx, func(context.Context, *Tx) error { ran.Store(true); return nil })
	}()
	eventually(t, "the unit is queued", func() bool { return len(s.writer.queue) == 1 })
	cancel(cause)
	if err := <-queued; !errors.Is(err, cause) {
		t.Errorf("Write returned %v, want the cancellation cause", err)
	}
	close(release)
	if err := <-holder; err != nil {
		t.Error(err)
	}
	if err := barrier(t, s); err != nil {
		t.Error(err)
	}
	if ran.Load() {
		t.Error("the cancelled unit ran")
	}
	if err := s.Write(ctx, insert(1)); !errors.Is(err, cause) || hasRow(t, s, 1) {
		t.Errorf("Write with a cancelled context returned %v, want the cancellation cause and no row", err)
	}
}

func TestCancelledWriteInFlightWaitsForItsResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, Options{})
		ctx, cancel := context.WithCancel(t.Context())
		running, release := make(chan struct{}), make(chan struct{})
		taken := make(chan error, 1)
		go func() {
			taken <- s.Write(ctx, func(inner context.Context, tx *Tx) error {
				close(running)
				<-release
				// Even a unit that passes the cancelled context does not abort the transaction.
				return errors.Join(inner.Err(), insert(1)(ctx, tx))
			})
		}()
		<-running
		cancel()
		synctest.Wait()
		select {
		case err := <-taken:
			t.Fatalf("Write returned %v while the unit was running", err)
		default:
		}
		close(release)
		if err := <-taken; err != nil {
			t.Error(err)
		}
		if !hasRow(t, s, 1) {
			t.Error("the row is missing")
		}
	})
}

func TestCloseFinishesTheGroupInFlightAndResolvesQueuedWrites(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s, err := Open(t.Context(), path, rowsSchema, Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	running, release := make(chan struct{}), make(chan struct{})
	holder := make(chan error, 1)
	go func() {
		holder <- s.Write(context.Background(), func(ctx context.Context, tx *Tx) error {
			close(running)
			<-release
			return insert(1)(ctx, tx)
		})
	}()
	<-running
	queued := make(chan error, 10)
	for i := range int64(10) {
		go func() { queued <- s.Write(context.Background(), insert(i+2)) }()
	}
	eventually(t, "the units are queued", func() bool { return len(s.writer.queue) == 10 })
	closed := make(chan error, 1)
	go func() { closed <- s.Close() }()
	<-s.writer.quit
	close(release)
	if err := <-holder; err != nil {
		t.Errorf("the write in flight returned %v, want nil", err)
	}
	var in int64
	for range 10 {
		if err := <-queued; err == nil {
			in++
		} else if !errors.Is(err, ErrClosed) {
			t.Errorf("a queued write returned %v, want nil or ErrClosed", err)
		}
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
	if err := s.Write(t.Context(), insert(100)); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
	s = open(t, path, Options{})
	if n := queryInt(t, s, "SELECT count(*) FROM row"); n != 1+in {
		t.Errorf("got %d rows, want %d, one per successful write", n, 1+in)
	}
}

func TestWriteRacingCloseReportsItsOutcome(t *testing.T) {
	t.Parallel()
	rounds := testsize.Full(21, 100)
	path := newPath(t)
	newStoreAt := func(create bool) *Store {
		s, err := Open(t.Context(), path, rowsSchema, Options{Create: create, MaxGroup: 4})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	var in atomic.Int64
	for i := range rounds {
		s := newStoreAt(i == 0)
		var wg sync.WaitGroup
		for range 6 {
			wg.Go(func() {
				for {
					err := s.Write(t.Context(), insertNext)
					if err != nil {
						if !errors.Is(err, ErrClosed) {
							t.Errorf("Write returned %v, want ErrClosed", err)
						}
						return
					}
					in.Add(1)
				}
			})
		}
		for range i % 7 {
			if err := barrier(t, s); err != nil {
				t.Error(err)
			}
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		wg.Wait()
	}
	s := open(t, path, Options{})
	if n := queryInt(t, s, "SELECT count(*) FROM row"); n != in.Load() {
		t.Errorf("got %d rows, want %d, one per successful write", n, in.Load())
	}
}

func TestRowsLeftOpenAreClosedWithTheirUnit(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	for i := range int64(10) {
		if err := s.Write(t.Context(), insert(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	leak := func(ctx context.Context, tx *Tx) error {
		rows, err := tx.Query(ctx, "SELECT id FROM row")
		if err == nil && !rows.Next() {
			err = errors.Join(rows.Err(), sql.ErrNoRows)
		}
		if err != nil {
			return err
		}
		panic("in the middle")
	}
	if err := s.Write(t.Context(), leak); err == nil || !strings.Contains(err.Error(), "in the middle") {
		t.Error(err)
	}
	// A leaked snapshot would fail the next write with BUSY_SNAPSHOT once another writer has committed.
	other := open(t, s.Path(), Options{})
	if err := other.Write(t.Context(), insert(20)); err != nil {
		t.Error(err)
	}
	if err := s.Write(t.Context(), insert(21)); err != nil {
		t.Error(err)
	}
}

func TestClosedRowsDoNotAccumulateInAUnit(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		open, err := tx.Query(ctx, "SELECT 1 UNION SELECT 2") // stays open throughout
		if err != nil {
			return err
		}
		for range 1000 {
			rows, err := tx.Query(ctx, "SELECT id FROM row")
			if err != nil {
				return err
			}
			if err := rows.Close(); err != nil {
				return err
			}
		}
		if len(tx.rows) > 100 {
			t.Errorf("the transaction tracks %d result sets, want at most 100", len(tx.rows))
		}
		for range 2 {
			if !open.Next() {
				t.Error("the open result set ended early")
			}
		}
		return open.Close()
	})
	if err != nil {
		t.Error(err)
	}
}

func TestTwoProcessesWriteTheSameFile(t *testing.T) {
	s := newStore(t, Options{BusyTimeout: testTimeout})
	type process struct {
		in  int
		err error
	}
	done := make(chan process, 2)
	for range 2 {
		cmd := command(t, "write", s.Path())
		go func() {
			out, err := cmd.Output()
			done <- process{strings.Count(string(out), "\nin "), err}
		}()
	}
	own := int64(0)
	for left := 2; left > 0; {
		select {
		case p := <-done:
			if p.in != 100 || p.err != nil {
				t.Errorf("a process wrote %d rows, want 100; %v", p.in, p.err)
			}
			left--
		default:
			if err := s.Write(t.Context(), insert(-1-own)); err != nil {
				t.Fatal(err)
			}
			own++
		}
	}
	if n := queryInt(t, s, "SELECT count(*) FROM row"); n != 200+own {
		t.Errorf("%d rows, want %d", n, 200+own)
	}
	if n := commitSeq(t, s); n != 1+own+2*(1+100) {
		t.Errorf("commit_seq %d after %d commits", n, 1+own+2*(1+100))
	}
}

func TestMetricsLastAsLongAsTheStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewPedanticRegistry()
		for range 2 {
			s, err := Open(t.Context(), newPath(t), rowsSchema, Options{Create: true, Metrics: reg})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := Open(t.Context(), newPath(t), rowsSchema, Options{Create: true, Metrics: reg}); err == nil {
				t.Error("a second store registered the same metrics without an error")
			}
			families, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			got := map[string]float64{}
			for _, f := range families {
				m := f.GetMetric()[0]
				got[f.GetName()] = m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
			}
			if len(got) != 5 || got["postrider_commit_duration_seconds"] != 1 || got["postrider_commit_units"] != 1 ||
				got["postrider_store_bytes"] < 4096 || got["postrider_store_wal_bytes"] < 4096 || got["postrider_store_free_bytes"] < 4096 {
				t.Errorf("gathered %v", got)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
		families, err := reg.Gather()
		if err != nil || len(families) != 0 {
			t.Errorf("after Close: %v, %v", families, err)
		}
	})
}

// A unit that arrives while a group is running joins that group if there is capacity. Its times never predate its
// submission, and its failure does not affect the earlier units.
func TestLateUnitsJoinTheGroup(t *testing.T) {
	t.Parallel()
	refusal := errors.New("no")
	for _, c := range []struct {
		places  int
		late    error
		commits int64
	}{{2, nil, 1}, {1, nil, 2}, {2, refusal, 1}} {
		var up atomic.Int64
		s := newStore(t, Options{MaxGroup: c.places, Clocks: Clocks{Uptime: func() time.Duration { return time.Duration(up.Load()) }}})
		before, late := commitSeq(t, s), make(chan error, 1)
		comes := sync.OnceFunc(func() {
			up.Add(int64(time.Hour))
			came := s.SteadyUS()
			go func() {
				late <- s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
					if tx.SteadyUS < came {
						t.Errorf("the late unit's steady time is %d µs before its submission", came-tx.SteadyUS)
					}
					return errors.Join(insert(2)(ctx, tx), c.late)
				})
			}()
			eventually(t, "the unit is queued", func() bool { return len(s.writer.queue) == 1 })
		})
		if err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error { comes(); return insert(1)(ctx, tx) }); err != nil || !hasRow(t, s, 1) {
			t.Errorf("%v: first unit: %v", c, err)
		}
		if err := <-late; !errors.Is(err, c.late) || hasRow(t, s, 2) != (err == nil) {
			t.Errorf("%v: late unit: %v", c, err)
		}
		if n := commitSeq(t, s) - before; n != c.commits {
			t.Errorf("%v: %d commits", c, n)
		}
	}
}
