//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// envNumber returns the number in an environment variable, or otherwise if the variable is empty.
func envNumber(t *testing.T, name string, otherwise uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// Node, relay, broker and fold are killed with SIGKILL in random order, sometimes several at once, while inputs arrive and a
// run is rewound. In the end each input must be exactly one step, and the fold must have each committed event once, in order.
// A pure agent gets bursts of inputs meanwhile. mosquitto loses all its state with each kill. POSTRIDER_TEST_KILLS sets the
// number of kills, and POSTRIDER_TEST_SEED sets their schedule.
func TestStormOfKills(t *testing.T) {
	t.Parallel()
	stormOfKills(t, 200)
}

// A killed relay holds some events, and has batches in flight.
func TestStormOfKillsWithBatches(t *testing.T) {
	t.Parallel()
	stormOfKills(t, 60, "--batch", "150ms")
}

func stormOfKills(t *testing.T, defaultKills uint64, relayFlags ...string) {
	kills, seed := envNumber(t, "POSTRIDER_TEST_KILLS", defaultKills), envNumber(t, "POSTRIDER_TEST_SEED", 1)
	t.Logf("POSTRIDER_TEST_SEED=%d POSTRIDER_TEST_KILLS=%d", seed, kills)
	random := rand.New(rand.NewPCG(seed, 0))
	bin, dir := binary(t), t.TempDir()
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	node := &devNode{t: t, http: mqtttest.Port(t), client: &http.Client{}}
	broker, url := anyBroker(t)

	type part struct {
		name    string
		command []string
		*process
		away   bool
		deaths int
	}
	start := func(p *part) { p.process, p.away = spawn(t, p.command[0], p.command[1:]...), false }
	parts := []*part{
		{name: "node", command: []string{bin, "serve", "--no-relay", "--node", "n", "--db", db, "--listen", node.http,
			"--agent", "counter=go:counter", "--agent", "pure=go:counter", "--pure", "pure"}},
		{name: "relay", command: append([]string{bin, "relay", "--broker", url, "--db", db, "--listen", "off"}, relayFlags...)},
		{name: "broker", command: append([]string{broker.Path}, broker.Args[1:]...), process: broker},
		{name: "fold", command: []string{bin, "fold", "--broker", url, "--db", foldDB, "--listen", "off"}},
	}
	start(parts[0])
	testkit.Eventually(t, "an input is accepted", func() bool { return node.post("rewound", "first", "{}") })
	start(parts[1])
	start(parts[3])

	var counts [6]int
	over := make(chan struct{})
	var senders sync.WaitGroup
	for r := range counts {
		senders.Go(func() {
			next := time.NewTicker(50 * time.Millisecond)
			defer next.Stop()
			for range next.C {
				if !node.post(fmt.Sprint("r", r), strconv.Itoa(counts[r]), "{}") {
					continue // the input may have been stored, so resend it until the node accepts it
				}
				counts[r]++
				select {
				case <-over:
					return
				default:
				}
			}
		})
	}
	var given map[string]int // inputs by run
	senders.Go(func() { given = sendBursts(node, "pure", over) })
	stop := sync.OnceFunc(func() { close(over); senders.Wait() })
	defer stop()

	began := time.Now()
	for done := uint64(0); done < kills; {
		<-time.After(time.Duration(random.IntN(150)) * time.Millisecond) // so that the kill can interrupt any operation
		p := parts[random.IntN(len(parts))]
		stays := random.IntN(4) == 0 // stays down until it is picked again
		if p.away {
			start(p)
			continue
		}
		if p.exited() {
			t.Fatalf("%s exited unexpectedly: %v", p.name, p.err)
		}
		p.stop(syscall.SIGKILL)
		p.deaths++
		p.away = true
		if done++; !stays {
			start(p)
		}
		if done%20 == 0 { // rewind from a separate process; it may fail if the run or the database is busy
			_ = exec.Command(bin, "rewind", "rewound", "--to", "0", "--inject", "message={}", "--db", db).Run()
		}
	}
	t.Logf("%d kills in %s", kills, time.Since(began).Round(time.Millisecond))
	for _, p := range parts {
		if p.away {
			start(p)
		}
	}
	stop()
	for r, n := range counts {
		given[fmt.Sprint("r", r)] = n
	}

	type shown struct {
		LSN     int64
		Step    int
		State   json.RawMessage
		Records []struct {
			LSN  int64
			Type string
			Data json.RawMessage
		}
	}
	total := 0
	for r, n := range given {
		var run shown
		testkit.Eventually(t, "each input is consumed", func() bool {
			out, err := exec.Command(bin, "runs", "show", r, "--db", db, "-o", "json").Output()
			return err == nil && json.Unmarshal(out, &run) == nil && run.Step >= n
		})
		if run.Step != n || string(run.State) != fmt.Sprintf(`{"n":%d}`, n) {
			t.Errorf("run %s: %d inputs caused %d steps and the state %s", r, n, run.Step, run.State)
		}
		total += n
	}
	checkGroupsFormed(t, db, "pure")

	// A fold sends a sync request at start-up and then once a minute. Restarting it avoids the wait.
	var out []byte
	var v struct {
		Records, Duplicates, Marks int64
		Against                    struct{ Same, Marks, Pending, Withheld, Faults int64 }
	}
	agree := func() bool {
		var err error
		out, err = exec.Command(bin, "fold", "verify", "--db", foldDB, "--against", db, "-o", "json").Output()
		return err == nil && json.Unmarshal(out, &v) == nil && v.Against.Pending == 0
	}
	defer func() { t.Logf("fold verify: %.3000s", out) }()
	asked := time.Now()
	testkit.Eventually(t, "the fold has what the node committed", func() bool {
		if agree() {
			return true
		}
		if time.Since(asked) > 6*time.Second {
			parts[3].stop(syscall.SIGKILL)
			start(parts[3])
			asked = time.Now()
		}
		return false
	})
	if v.Records != v.Against.Same || v.Marks != 0 || v.Records < int64(total+len(given)) {
		t.Errorf("the fold has %d records, of which %d match the node, and %d marks; %d inputs were sent", v.Records, v.Against.Same, v.Marks, total)
	}
	for r, n := range given {
		var run shown
		if err := json.Unmarshal([]byte(output(t, bin, "fold", "show", r, "--db", foldDB, "-o", "json")), &run); err != nil {
			t.Fatal(err)
		}
		if len(run.Records) != n+1 || run.LSN != int64(n+1) {
			t.Errorf("run %s: %d events up to LSN %d for %d inputs", r, len(run.Records), run.LSN, n)
			continue
		}
		for i, e := range run.Records[1:] { // skip the run's start event
			if e.LSN != int64(i+2) || string(e.Data) != fmt.Sprintf(`{"n":%d}`, i+1) {
				t.Fatalf("run %s: event %d has LSN %d and data %s", r, i+1, e.LSN, e.Data)
			}
		}
	}
	t.Logf("%d inputs; kills: node %d, relay %d, broker %d, fold %d; %d events, %d duplicates", total,
		parts[0].deaths, parts[1].deaths, parts[2].deaths, parts[3].deaths, v.Records, v.Duplicates)
}

// sendBursts sends several inputs at once, again and again until over is closed, and returns their number by run. It
// starts a new run after each outage, because a run that was in flight at a kill takes single steps.
func sendBursts(node *devNode, agent string, over <-chan struct{}) (given map[string]int) {
	const size = 12
	send := func(run string) bool {
		var failed atomic.Bool
		var requests sync.WaitGroup
		for i := range size {
			requests.Go(func() {
				if !node.postTo(agent, run, strconv.Itoa(given[run]+i), "{}") {
					failed.Store(true)
				}
			})
		}
		requests.Wait()
		return !failed.Load()
	}

	next := time.NewTicker(100 * time.Millisecond)
	defer next.Stop()
	given = map[string]int{}
	for run := "p0"; ; {
		outage := false
		for <-next.C; !send(run); <-next.C {
			outage = true
		}
		if given[run] += size; outage {
			run = fmt.Sprint("p", len(given))
		}

		select {
		case <-over:
			return given
		default:
		}
	}
}
