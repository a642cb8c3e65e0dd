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
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtttest"
	"postrider/internal/testkit"
)

// envNumber is a number from the environment.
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

// Node, relay, broker and fold are killed with SIGKILL, in any order and several at once, while inputs come in and a run is
// rewound: in the end each input is one step, and the fold has what the node committed, in order, each event once. mosquitto
// forgets all with each death. POSTRIDER_TEST_KILLS is how often, POSTRIDER_TEST_SEED repeats who dies when.
func TestStormOfKills(t *testing.T) {
	t.Parallel()
	kills, seed := envNumber(t, "POSTRIDER_TEST_KILLS", 200), envNumber(t, "POSTRIDER_TEST_SEED", 1)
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
		{name: "node", command: []string{bin, "serve", "--no-relay", "--node", "n", "--agent", "counter=go:counter", "--db", db, "--listen", node.http}},
		{name: "relay", command: []string{bin, "relay", "--broker", url, "--db", db, "--listen", "off"}},
		{name: "broker", command: append([]string{broker.Path}, broker.Args[1:]...), process: broker},
		{name: "fold", command: []string{bin, "fold", "--broker", url, "--db", foldDB, "--listen", "off"}},
	}
	start(parts[0])
	testkit.Eventually(t, "an input is taken", func() bool { return node.post("rewound", "first", "{}") })
	start(parts[1])
	start(parts[3])

	const runs = 6
	var given [runs]int
	over := make(chan struct{})
	var senders sync.WaitGroup
	for r := range runs {
		senders.Go(func() {
			next := time.NewTicker(50 * time.Millisecond)
			defer next.Stop()
			for range next.C {
				if !node.post(fmt.Sprint("r", r), strconv.Itoa(given[r]), "{}") {
					continue // it may have been taken all the same: it is given until the node says so
				}
				given[r]++
				select {
				case <-over:
					return
				default:
				}
			}
		})
	}
	stop := sync.OnceFunc(func() { close(over); senders.Wait() })
	defer stop()

	began := time.Now()
	for done := uint64(0); done < kills; {
		<-time.After(time.Duration(random.IntN(150)) * time.Millisecond) // of all that they do, anything may be under way
		p := parts[random.IntN(len(parts))]
		stays := random.IntN(4) == 0 // away until its turn comes again
		if p.away {
			start(p)
			continue
		}
		if p.exited() {
			t.Fatalf("%s ended by itself: %v", p.name, p.err)
		}
		p.stop(syscall.SIGKILL)
		p.deaths++
		p.away = true
		if done++; !stays {
			start(p)
		}
		if done%20 == 0 { // as the node's other process; it may find the run busy, or the database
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
		testkit.Eventually(t, "each input is a step", func() bool {
			out, err := exec.Command(bin, "runs", "show", fmt.Sprint("r", r), "--db", db, "-o", "json").Output()
			return err == nil && json.Unmarshal(out, &run) == nil && run.Step >= n
		})
		if run.Step != n || string(run.State) != fmt.Sprintf(`{"n":%d}`, n) {
			t.Errorf("run r%d: %d inputs are %d steps, its state is %s", r, n, run.Step, run.State)
		}
		total += n
	}

	// A fold asks when it starts, and then once a minute: another death spares the wait.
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
	if v.Records != v.Against.Same || v.Marks != 0 || v.Records < int64(total+runs) {
		t.Errorf("the fold has %d records, %d of them as the node has them, and %d marks; %d inputs were given", v.Records, v.Against.Same, v.Marks, total)
	}
	for r, n := range given {
		var run shown
		if err := json.Unmarshal([]byte(output(t, bin, "fold", "show", fmt.Sprint("r", r), "--db", foldDB, "-o", "json")), &run); err != nil {
			t.Fatal(err)
		}
		if len(run.Records) != n+1 || run.LSN != int64(n+1) {
			t.Errorf("run r%d: %d events up to %d for %d inputs", r, len(run.Records), run.LSN, n)
			continue
		}
		for i, e := range run.Records[1:] { // the first says that the branch was opened
			if e.LSN != int64(i+2) || string(e.Data) != fmt.Sprintf(`{"n":%d}`, i+1) {
				t.Fatalf("run r%d: event %d is number %d, %s", r, i+1, e.LSN, e.Data)
			}
		}
	}
	t.Logf("%d inputs; deaths: node %d, relay %d, broker %d, fold %d; %d events, %d came again", total,
		parts[0].deaths, parts[1].deaths, parts[2].deaths, parts[3].deaths, v.Records, v.Duplicates)
}
