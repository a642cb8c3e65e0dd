package setup

import (
	"errors"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func commits(t *testing.T, store *sqlite.Store) (n int64) {
	t.Helper()
	synctest.Wait()
	if err := store.Get(t.Context(), "SELECT commit_seq FROM meta", nil, &n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestRepeatedFailuresAndDiscardsCostFewCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := testkit.NewStore(t, sqlite.Options{})
		rule := Rule{Kind: Ignore, Filter: "noise"}
		m := NewMonitor(store, Relay{Brokers: []Broker{{Role: Uplink}}, Rules: []Rule{rule}}, slog.New(slog.DiscardHandler))
		defer m.Start(t.Context())()

		const seconds = 150
		var first int64
		for i := range seconds {
			m.Down(Connection{Role: Uplink}, errors.New("no route"), "")
			m.Down(Connection{Role: Uplink, Inbound: true}, errors.New("not checked"), "")
			m.Discard(rule, "noise")
			if n := commits(t, store); i == 0 {
				first = n
			}
			retry.Sleep(t.Context(), time.Second)
		}

		retry.Sleep(t.Context(), time.Hour)
		if n := commits(t, store) - first; n != 3 {
			t.Errorf("%d commits, want 3: one for each minute with discarded messages", n)
		}
		if counts, err := ReadCounts(t.Context(), store); err != nil || counts[rule.Key()].Messages != seconds {
			t.Errorf("the counts are %v, %v; want %d messages", counts, err, seconds)
		}
	})
}

func TestStopStoresTheDiscardsOfTheLastMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := testkit.NewStore(t, sqlite.Options{})
		rule := Rule{Kind: Ignore, Filter: "noise"}
		m := NewMonitor(store, Relay{Rules: []Rule{rule}}, slog.New(slog.DiscardHandler))
		stop := m.Start(t.Context())

		for range 3 {
			m.Discard(rule, "noise")
			synctest.Wait()
		}
		stop()

		if counts, err := ReadCounts(t.Context(), store); err != nil || counts[rule.Key()].Messages != 3 {
			t.Errorf("the counts are %v, %v; want 3 messages", counts, err)
		}
	})
}

// After its lock file has been removed, a relay runs until it notices that another one has started.
func TestReplacedRelayLeavesTheReportOfItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := testkit.NewStore(t, sqlite.Options{})
		lockFile := store.Path() + ".relay"
		start := func(holder string) (*Monitor, func()) {
			lock, err := sqlite.TakeLock(lockFile, holder)
			if err != nil {
				t.Fatal(err)
			}
			m := NewMonitor(store, Relay{Brokers: []Broker{{Role: Uplink, Address: holder}}}, slog.New(slog.DiscardHandler))
			stop := m.Start(t.Context())
			synctest.Wait()
			return m, func() { stop(); _ = lock.Release() }
		}

		old, stopOld := start("old")
		if err := os.Remove(lockFile); err != nil {
			t.Fatal(err)
		}
		_, stopNew := start("new")
		defer stopNew()
		old.Down(Connection{Role: Uplink}, errors.New("fenced"), "")
		stopOld()

		if s, err := ReadRelay(t.Context(), store); err != nil || !s.Current || s.Report.Brokers[0].Address != "new" {
			t.Errorf("the report is %+v, %v; want that of the new relay", s, err)
		}
	})
}

func TestUnchangedNodeReportCostsNoCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := testkit.NewStore(t, sqlite.Options{})
		r := NewNodeReporter(store, func() Node { return Node{Zone: "UTC"} }, slog.New(slog.DiscardHandler))
		r.Update(t.Context())

		before := commits(t, store)
		r.Update(t.Context())
		if n := commits(t, store) - before; n != 0 {
			t.Errorf("%d commits, want none", n)
		}
	})
}

func TestCauseKeepsOnlyKnownPhrases(t *testing.T) {
	for text, want := range map[string]string{
		"": "",
		"POST to h: dial tcp: connect: connection refused": "connection refused",
		"status 503 Service Unavailable: bad key s3cret":   "status 503",
		"command s3cret not found":                         "command not found",
		"status 12345678":                                  "see the log",
		"s3cret":                                           "see the log",
	} {
		if got := Cause(text); got != want {
			t.Errorf("Cause(%q) = %q, want %q", text, got, want)
		}
	}
}
