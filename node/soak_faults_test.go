//go:build faults

package node

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/executor"
	"postrider/fold"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

var soakMessages = flag.Int("soak", 4000, "number of messages in TestSoak")

const (
	soakRounds   = 20
	soakLongRuns = 8
	soakSteps    = 10 // kept of each run
	// soakPeriod is every retention period, and the time of one round on the databases' clock. It is short, because retention
	// starts its passes by the real clock.
	soakPeriod = 400 * time.Millisecond
)

// soakAgent finishes a run at an input from the topic single/done, and leaves it idle otherwise.
func soakAgent(_ context.Context, s agent.Step) (agent.Effects, error) {
	effects := agent.Effects{State: fmt.Append(nil, s.Number), Events: []agent.Event{{Type: "echoed", Data: s.Input.Data}}}
	if s.Input.Source == "mqtt:single/done" {
		effects.Next = agent.Done
	}
	return effects, nil
}

// soak is a node, a broker and a fold with retention. The clock of their databases moves only between rounds, so each round
// ends with the same amount of data to keep, however fast the machine is.
type soak struct {
	t         *testing.T
	elapsed   atomic.Int64
	store     *sqlite.Store
	fold      *fold.Fold
	folds     *outbox.FoldTracker
	publisher *mqtt.Client
	events    int64 // that the messages so far cause, and the starts of the long-lived runs
}

func startSoak(t *testing.T) *soak {
	s, began := &soak{t: t, events: soakLongRuns}, time.Now()
	uptime := func() time.Duration { return time.Hour + time.Duration(s.elapsed.Load()) }
	clocks := sqlite.Clocks{Boot: "boot", Uptime: uptime, Wall: func() time.Time { return began.Add(uptime()) }}
	o := Options{
		Agents: map[string]agent.Agent{"a": agent.Func(soakAgent)}, Broker: startBroker(t), Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
		Messaging: Messaging{Subscriptions: []Subscription{{Filter: "long/+", Agent: "a", Run: "{1}"}, {Filter: "single/+", Agent: "a"}}},
		Retention: Retention{DedupWindow: soakPeriod, KeepShipped: soakPeriod, KeepSteps: soakSteps, KeepFinished: soakPeriod, KeepIdle: 2 * soakPeriod},
	}.withDefaults()
	o.Broker.Timeout = testkit.Timeout

	var err error
	s.fold, err = fold.Open(t.Context(), filepath.Join(t.TempDir(), "fold.db"), fold.Options{Store: sqlite.Options{Create: true, Clocks: clocks}})
	must(t, err)
	t.Cleanup(func() { must(t, s.fold.Close()) })
	subscriber, err := fold.NewSubscriber(s.fold, fold.SubscriberOptions{Broker: o.Broker.clientOptions(), Topics: o.topics()})
	must(t, err)
	must(t, subscriber.Announce(t.Context()))
	start(t, subscriber.Run)

	s.store = testkit.NewStore(t, sqlite.Options{Clocks: clocks})
	id, err := sqlite.ReadNode(t.Context(), s.store)
	must(t, err)
	folds := outbox.NewFoldTracker(outbox.New(s.store, id.Name), o.Logger)
	var e *executor.Executor
	receive := func(ctx context.Context, in []ingress.Inbound) ([]record.Outcome, error) {
		defer e.Wake()
		return executor.Receive(ctx, s.store, in)
	}
	r := newRelay(&database{store: s.store, id: id}, &o, receive, folds, &httpServer{metrics: prometheus.NewRegistry()})
	options := o.executorOptions()
	options.Notify, options.Poll = r.Notify, 50*time.Millisecond
	e = executor.New(s.store, id.Name, o.Agents, options)
	must(t, e.Register(t.Context()))
	start(t, e.Run)
	start(t, r.Run)
	s.folds = folds
	s.await(s.store.Reader(), "the node subscribes", "SELECT count(*) = 2 FROM subscription WHERE granted AND filter IN ('long/+', 'single/+')")

	client := o.Broker.clientOptions()
	client.ClientID = "publisher"
	s.publisher, err = mqtt.Dial(t.Context(), client)
	must(t, err)
	t.Cleanup(s.publisher.Close)
	return s
}

func (s *soak) await(db *sql.DB, what, condition string, args ...any) {
	s.t.Helper()
	testkit.EventuallyEvery(s.t, 10*time.Millisecond, what, func() (ok bool) {
		must(s.t, db.QueryRowContext(s.t.Context(), condition, args...).Scan(&ok))
		return ok
	})
}

// awaitRetention waits for as long as the node keeps committing, because retention needs time in proportion to the round.
func (s *soak) awaitRetention(what, condition string, args ...any) {
	s.t.Helper()
	for ok := false; !ok; {
		var seq int64
		must(s.t, s.store.Get(s.t.Context(), "SELECT commit_seq, ("+condition+") FROM meta", args, &seq, &ok))
		s.await(s.store.Reader(), what, fmt.Sprintf("SELECT (%s) OR commit_seq > %d FROM meta", condition, seq+100), args...)
	}
}

// send publishes messages, and waits until the fold has their events. Four in five go to long-lived runs. The others
// each start a run, which either finishes or stays idle.
func (s *soak) send(messages int) {
	const window = 1000
	for sent := 0; sent < messages; sent += window {
		var deliveries []mqtt.Delivery
		before := s.events - soakLongRuns
		for i := sent; i < min(sent+window, messages); i++ {
			topic, events := fmt.Sprint("long/r", i/10%soakLongRuns), int64(1)
			switch i % 10 {
			case 4:
				topic, events = "single/idle", 2
			case 9:
				topic, events = "single/done", 3
			}
			deliveries, s.events = append(deliveries, s.publisher.Publish(topic, false, fmt.Append(nil, i))), s.events+events
		}
		for _, d := range deliveries {
			testkit.Receive(s.t, "the PUBACK", d.Done())
			must(s.t, d.Error())
		}
		s.await(s.fold.Reader(), "the fold has the previous window", "SELECT last_seq >= ? FROM feed", before)
	}
	s.await(s.fold.Reader(), "the fold has all events", "SELECT last_seq = ? FROM feed", s.events)
	s.await(s.store.Reader(), "the node has stored the PUBACKs", "SELECT NOT EXISTS (SELECT 1 FROM branch WHERE shipped < exportable)")
}

// syncHeads requests the heads that the fold would otherwise get within a minute, and waits for them.
func (s *soak) syncHeads() {
	for part := range record.Partitions {
		var c control.Cursor
		err := s.fold.Reader().QueryRowContext(s.t.Context(), "SELECT coalesce(max(epoch), 0), coalesce(seq, 0), coalesce(db, '') FROM cursor WHERE part = ?", part).
			Scan(&c.Epoch, &c.Seq, &c.DB)
		must(s.t, err)
		c.Node = "n1"
		m := control.Sync{Fold: s.fold.Name(), After: []control.Cursor{c}, Paged: true, Topics: record.ReadsNamed}
		s.publisher.Publish(record.Topics{}.Sync(record.DefaultTenant, part), false, m.Append(nil))
	}
	s.await(s.fold.Reader(), "the fold has all heads", "SELECT NOT EXISTS (SELECT 1 FROM branch WHERE heads_seq IS NULL)")
}

// confirm gives the node the confirmation that the fold would otherwise send within a minute. Until then, the node keeps the
// heads of expired runs.
func (s *soak) confirm() {
	at, err := outbox.New(s.store, "n1").Standing(s.t.Context())
	must(s.t, err)

	scope, c := &control.Scope{}, control.Confirmed{Node: "n1", DB: at.DB, Epoch: at.Epoch}
	for part := range record.Partitions {
		scope.Parts, c.Seqs = append(scope.Parts, part), append(c.Seqs, at.ShipSeq)
	}
	s.folds.Observe(record.DefaultTenant, 0, &control.Sync{Fold: s.fold.Name(), Consumes: scope, Confirmed: []control.Confirmed{c}})
	must(s.t, s.folds.Refresh(s.t.Context()))
}

// advance ends a round, and waits until retention has deleted what has become too old. Each period keeps the round that ends,
// because its age counts from the watermarks that are recorded after the clock has moved.
func (s *soak) advance(perRound int) {
	s.elapsed.Add(int64(soakPeriod))
	_, err := s.fold.Prune(s.t.Context(), soakPeriod+1)
	must(s.t, err)
	s.awaitRetention("the node records its watermarks", "SELECT EXISTS (SELECT 1 FROM age WHERE seen_us = ?)", s.store.SteadyUS())
	s.awaitRetention("the node has deleted its old rows", `SELECT iif(EXISTS (SELECT 1 FROM remains), 0,
		(SELECT count(*) FROM run) <= ?1 + ?2 AND (SELECT count(*) FROM checkpoint) <= 2 * (?1 + ?2 * ?3))`, perRound/10*3, soakLongRuns, soakSteps)
}

// measure returns the sizes of the files and the live heap in bytes, and the number of rows in each table.
func (s *soak) measure() map[string]int64 {
	sizes := map[string]int64{}
	for name, db := range map[string]*sql.DB{"node": s.store.Reader(), "fold": s.fold.Reader()} {
		value := func(query string, into any) { must(s.t, db.QueryRowContext(s.t.Context(), query).Scan(into)) }
		var n int64
		var tables, path string
		value("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size", &n)
		sizes[name+" file"] = n
		value("SELECT group_concat(name, ' ') FROM sqlite_master WHERE type = 'table'", &tables)
		for table := range strings.FieldsSeq(tables) {
			value("SELECT count(*) FROM "+table, &n)
			sizes[name+" table "+table] = n
		}
		value("SELECT file FROM pragma_database_list WHERE name = 'main'", &path)
		wal, err := os.Stat(path + "-wal")
		if must(s.t, err); wal.Size() > Defaults().Limits.MaxWAL/2 {
			s.t.Errorf("%s has %d bytes", wal.Name(), wal.Size())
		}
	}
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	sizes["heap"] = int64(m.HeapAlloc)
	return sizes
}

// With retention, the files and the memory of a node and a fold level off. The test is not parallel, because it measures the heap.
func TestSoak(t *testing.T) {
	s, perRound := startSoak(t), *soakMessages/soakRounds/10*10
	history := map[string][]int64{}
	for round := range soakRounds {
		s.send(perRound)
		s.syncHeads()
		s.confirm()
		sizes := s.measure()
		for what, size := range sizes {
			history[what] = append(history[what], size)
		}
		t.Logf("%7d messages: node %6d kB, fold %6d kB, heap %6d kB", (round+1)*perRound, sizes["node file"]/1000, sizes["fold file"]/1000, sizes["heap"]/1000)
		s.advance(perRound)
	}
	for what, sizes := range history {
		// Steady growth puts the smallest size of the last quarter 60% above the greatest of the first half.
		early, late := slices.Max(sizes[:soakRounds/2]), slices.Min(sizes[soakRounds*3/4:])
		slack := early / 4
		switch {
		case what == "heap":
			slack = 2 << 20
		case strings.Contains(what, "table"):
			slack += 16
		}
		// These tables have a row for each commit, so their number depends on how the messages were batched.
		if what != "node table ship_log" && what != "fold table change" && late > early+slack {
			t.Errorf("%s keeps growing: %v", what, sizes)
		}
	}
	v, err := s.fold.Verify(t.Context())
	if must(t, err); !v.OK() || v.Abandoned+v.Holes > 0 || v.Records+v.Pruned != s.events {
		t.Errorf("the fold should have had %d events, and retracted none: %+v", s.events, v)
	}
}
