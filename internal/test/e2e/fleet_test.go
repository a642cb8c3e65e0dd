//go:build faults && fleet

package e2e

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/pgtest"
)

const fleetNodes = 20

// Twenty nodes ship through a NATS cluster to two folds, which share a PostgreSQL database. Every node has one run that gets
// its inputs over HTTP and one that gets them over MQTT, and both are rewound at times. Meanwhile each kind of process is
// killed with SIGKILL. POSTRIDER_TEST_SEED selects the actions and the order of the kills.
func TestFleetSurvivesKills(t *testing.T) {
	seed := envNumber(t, "POSTRIDER_TEST_SEED", 1)
	t.Logf("POSTRIDER_TEST_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	f := startLoadedFleet(t, seed)
	f.awaitFlow("the start")

	var kills []func()
	for _, s := range f.servers {
		kills = append(kills, func() {
			for _, s := range f.servers {
				s.awaitCurrent()
			}
			s.stop(syscall.SIGKILL)
			f.awaitFlow("the kill of " + s.name) // while it is down
			s.launch()
		})
	}
	for i := range f.folds {
		kills = append(kills, func() { f.killAndRestart(f.folds[i : i+1]) })
	}
	order := random.Perm(fleetNodes)
	for half := range 2 {
		var nodes []*member
		for _, i := range order[half*fleetNodes/2:][:fleetNodes/2] {
			nodes = append(nodes, f.nodes[i])
		}
		kills = append(kills, func() { f.killAndRestart(nodes) })
	}
	kills = append(kills, func() {
		f.postgres.Kill(t)
		f.awaitActions()
		f.postgres.Restart(t)
		f.awaitFlow("the kill of PostgreSQL")
	})
	random.Shuffle(len(kills), func(i, j int) { kills[i], kills[j] = kills[j], kills[i] })
	for _, kill := range kills {
		f.awaitActions()
		kill()
	}
	f.awaitActions()
	f.stopLoad()

	awaitSlowly(t, "the stored history is the implied one", f.compareHistories)
	inputs, rewinds := f.countActions()
	t.Logf("%d inputs and %d rewinds in %s", inputs, rewinds, time.Since(f.began).Round(time.Second))
	if rewinds == 0 {
		t.Error("no run was rewound")
	}
	for _, fold := range f.folds {
		awaitSlowly(t, "the fold agrees with PostgreSQL", func() error {
			_, err := fold.try("fold", "verify", "--postgres", f.sink.URL)
			return err
		})
	}
	if err := f.compareHistories(); err != nil {
		t.Errorf("the history has changed again: %v", err)
	}
}

// loadedFleet is the processes of the fleet test and the load on them.
type loadedFleet struct {
	*fleet
	servers      []*natsServer
	postgres     *pgtest.Server
	sink         *pgtest.Database
	nodes, folds []*member
	runs         []*loadedRun
	stopLoad     func() // returns when every listed action has taken effect on its node
	began        time.Time
}

func startLoadedFleet(t *testing.T, seed uint64) *loadedFleet {
	binary(t)
	servers, url := startNATSCluster(t)
	f := &loadedFleet{fleet: newFleet(t, &contractBroker{url: url}), servers: servers, postgres: pgtest.Start(t), began: time.Now()}
	f.sink = f.postgres.CreateDatabase(t)
	for _, partitions := range []string{"0-7", "8-15"} {
		f.folds = append(f.folds, f.member([]string{"fold", "--partitions", partitions, "--postgres", f.sink.URL}).start())
	}
	if out := f.member(nil).run("doctor", "--broker", url); !strings.Contains(out, "share their sessions") {
		t.Fatalf("doctor does not recognize the cluster:\n%s", out)
	}
	for i := range fleetNodes {
		f.nodes = append(f.nodes, f.node(fmt.Sprint("n", i)))
		f.nodes[i].launch(f.broker.flags()...)
	}
	sender := &device{options: mqtt.Options{Broker: url, ClientID: "device", Failover: mqtt.NewFailover(url, nil)}}
	t.Cleanup(sender.close)
	for i, node := range f.nodes {
		awaitReady(t, node.http)
		db, err := sql.Open("sqlite", "file:"+node.db+"?mode=ro&_pragma=busy_timeout(60000)")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		for j, via := range []*device{nil, sender} {
			// Two nodes share each name, and the names cover the partitions of both folds.
			f.runs = append(f.runs, &loadedRun{node: node, nodeName: fmt.Sprint("n", i), name: fmt.Sprint("r", i/2*2+j), db: db, device: via,
				random: rand.New(rand.NewPCG(seed, uint64(1+len(f.runs))))})
		}
	}
	ctx, stop := t.Context(), make(chan struct{})
	var loads sync.WaitGroup
	for _, r := range f.runs {
		loads.Go(func() {
			if err := r.load(ctx, stop); err != nil && context.Cause(ctx) == nil {
				t.Error(err)
			}
		})
	}
	f.stopLoad = sync.OnceFunc(func() { close(stop); loads.Wait() })
	t.Cleanup(f.stopLoad)
	return f
}

// killAndRestart kills the processes, and restarts them after the rest of the fleet has done more work.
func (f *loadedFleet) killAndRestart(members []*member) {
	f.t.Logf("%s: killing %d × %s", time.Since(f.began).Round(time.Second), len(members), members[0].args[0])
	for _, m := range members {
		if m.proc.exited() {
			f.t.Fatalf("%s has exited: %v", m.args, m.proc.err)
		}
		m.proc.stop(syscall.SIGKILL)
	}
	f.awaitActions()
	for _, m := range members {
		m.launch(f.broker.flags()...)
	}
}

func (f *loadedFleet) countActions() (inputs, rewinds int) {
	for _, r := range f.runs {
		for _, a := range r.given() {
			if a.input != "" {
				inputs++
			} else {
				rewinds++
			}
		}
	}
	return inputs, rewinds
}

// awaitActions waits until the runs have been given 50 more inputs.
func (f *loadedFleet) awaitActions() {
	f.t.Helper()
	before, _ := f.countActions()
	awaitSlowly(f.t, "the load goes on", func() error {
		if now, _ := f.countActions(); now < before+50 {
			return fmt.Errorf("only %d more inputs", now-before)
		}
		return nil
	})
}

// awaitFlow waits until every run has a stored event for an input that it was given after the call. That needs a working
// connection for each node's inputs, for its records, and for both folds.
func (f *loadedFleet) awaitFlow(after string) {
	f.t.Helper()
	began := time.Now()
	waiting := map[string]int{} // the index of each run's next action
	for _, r := range f.runs {
		waiting[r.nodeName+"/"+r.name] = len(r.given())
	}
	awaitSlowly(f.t, "events flow after "+after, func() error {
		rows, err := f.sink.TryRows(`SELECT node || '/' || run, max(split_part(correlation, '-', 3)::int) FROM postrider.events WHERE type = 'counted' GROUP BY 1`)
		if err != nil {
			return err
		}
		for _, row := range rows {
			run, newest, _ := strings.Cut(row, "|")
			if index, _ := strconv.Atoi(newest); index >= waiting[run] {
				delete(waiting, run)
			}
		}
		if len(waiting) > 0 {
			return fmt.Errorf("these runs have no event from these actions on: %v", waiting)
		}
		return nil
	})
	f.t.Logf("%s: events flow %s after %s", time.Since(f.began).Round(time.Second), time.Since(began).Round(100*time.Millisecond), after)
}
