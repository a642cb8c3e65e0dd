package fold

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPrunedRangesKeepTheirTimes(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	pruneAt := func(lsn, us int64) {
		e := chain("A", lsn, lsn, db("a"))[0]
		e.Occurred = us
		apply(t, f, e)
		prune(t, f)
	}
	want := func(to, earliestUS, lastUS int64) {
		t.Helper()
		var got []DatedRange
		err := f.EachDatedRange(t.Context(), func(page []DatedRange) error { got = append(got, page...); return nil })
		want := []DatedRange{{PrunedRange{"acme", "n1", "r1", ulid("A"), 1, to, to}, earliestUS, lastUS}}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %+v (%v), want %+v", got, err, want)
		}
	}

	pruneAt(1, 50)
	pruneAt(2, 20) // the node's clock was set back
	pruneAt(3, 30)
	want(3, 20, 30)

	apply(t, f, opened("B", "A", 2, 2, gen(2, 1), db("a")))
	want(2, 20, math.MinInt64)
}

func TestRetentionPrunesOnlyAfterACheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := openNew(t, Options{})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		results := make(chan error)
		answer := func(err error, want string) {
			t.Helper()
			results <- err
			synctest.Wait()
			mustHaveView(t, f, want)
		}

		apply(t, f, ev("A", 1, 0))
		go f.RunCheckedRetention(ctx, 0, func(context.Context) error { return <-results })
		<-time.After(time.Hour)
		mustHaveView(t, f, "A.1")
		answer(errors.New("test"), "A.1")
		answer(nil, "")
		answer(nil, "") // before runs are forgotten

		apply(t, f, ev("A", 2, 1))
		<-time.After(time.Hour)
		mustHaveView(t, f, "A.2") // the next pass needs its own check
		stop()
		close(results)
		synctest.Wait()
	})
}

// pruneUntilTheSecondCheck runs retention for a sink that loses its data as soon as it has passed one check. It calls
// duringCheck in that check, and returns the number of pruned events.
func pruneUntilTheSecondCheck(t *testing.T, f *Fold, duringCheck func()) int64 {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()

	checks := 0
	err := f.RunCheckedRetention(ctx, 0, func(context.Context) error {
		if checks++; checks == 1 {
			duringCheck()
		} else {
			stop()
		}
		return ctx.Err()
	})
	if err != nil {
		t.Fatal(err)
	}

	v, err := f.Verify(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return v.Pruned
}

func TestEachTransactionOfRetentionNeedsItsOwnCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := openNew(t, Options{})
		apply(t, f, chain("A", 1, pruneBatch)...)
		apply(t, f, ev("A", pruneBatch+1, pruneBatch))
		if got := pruneUntilTheSecondCheck(t, f, func() {}); got != pruneBatch {
			t.Errorf("pruned %d events, want %d", got, pruneBatch)
		}
	})
}

func TestCheckCoversOnlyEventsThatWereDueBeforeIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := openNew(t, Options{})
		apply(t, f, ev("A", 1, 0))
		pruneUntilTheSecondCheck(t, f, func() {
			<-time.After(time.Second)
			apply(t, f, ev("A", 2, 1))
		})
		mustHaveView(t, f, "A.2")
	})
}
