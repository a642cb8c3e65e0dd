//go:build faults

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/internal/retry"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/pgtest"
	"postrider/internal/test/testkit"
)

const (
	scaleAgent     = "echo"
	scaleEventType = "reading"
	runStartedData = `{"agent":"` + scaleAgent + `"}`

	// lostPrefix starts the ID of an input whose events reach the fold only if they are resent.
	lostPrefix = "lost"

	meteredNodes = 20
)

// scaleSize describes a fleet and its load.
type scaleSize struct {
	real, simulated int
	hosts           int           // processes for the real nodes
	period          time.Duration // between two inputs of a node
	joining         time.Duration // over which the nodes start
	share           int           // each kind of fault hits one in this many nodes
	slowLink        bool          // the first real node has 64 kbit/s in each direction

	// busyMachine means that other tests, or the nodes themselves, may use up the cores. The fold then has a long broker
	// timeout, and a local operation that times out is no alarm.
	busyMachine bool
}

// scaleFleet is the processes of a scale test, and the inputs that it has given them.
//
//	real nodes in hosts ──┬─ meter (the first 20) ─┐
//	                      └────────────────────────┼─ Mosquitto ── lossy link ── fold ── PostgreSQL
//	simulated nodes ───────────────────────────────┘
type scaleFleet struct {
	scaleSize
	t testing.TB

	broker     *process
	brokerAddr string
	link       *lossyLink
	sink       *pgtest.Database

	fold             *process
	foldDB, foldHTTP string
	foldLog          testkit.Log

	processes []*host
	meters    []*meter
	sim       *simulator
	nodes     []*scaleNode // in the order in which a round visits them
	rounds    int          // that have begun
	killed    []string     // real nodes that may still report a step that killHost has interrupted

	mu       sync.Mutex
	problems []string // signs of bad health since the last call of takeProblems
	timeouts int      // local ones that takeProblems has left out
	logsRead map[*testkit.Log]int
}

// scaleNode is a real or a simulated node.
type scaleNode struct {
	name   string
	number int // among the nodes of its kind
	real   *realNode
	sim    *simNode
	inputs []scaleInput
}

type scaleInput struct {
	round         int
	run, id, data string
}

// startScaleFleet starts everything but the nodes, which join in the first round.
func startScaleFleet(t testing.TB, size scaleSize) *scaleFleet {
	bin := binary(t)
	f := &scaleFleet{scaleSize: size, t: t, brokerAddr: mqtttest.Port(t), logsRead: map[*testkit.Log]int{}}
	f.foldDB, f.foldHTTP = filepath.Join(t.TempDir(), "fold.db"), mqtttest.Port(t)
	f.sink = pgtest.Start(t).CreateDatabase(t)

	// Go raises its own limit on open files, but passes that on to Mosquitto only after a call of Setrlimit.
	var files syscall.Rlimit
	benchtest.Must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	benchtest.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files))
	f.startBroker()
	f.link = newLossyLink(t, f.brokerAddr)

	args := []string{"fold", "--broker", f.link.URL(), "--db", f.foldDB, "--listen", f.foldHTTP, "--postgres", f.sink.URL}
	if size.busyMachine {
		args = append(args, longTimeout...)
	}
	cmd := exec.Command(bin, args...)
	cmd.Env, cmd.Stderr = []string{}, &f.foldLog // an inherited GOGC would multiply its memory
	f.fold = spawnCmd(t, cmd)
	awaitReady(t, f.foldHTTP)

	f.addRealNodes()
	f.addSimulatedNodes()
	slices.SortStableFunc(f.nodes, func(a, b *scaleNode) int { return cmp.Compare(f.position(a), f.position(b)) })

	var tasks sync.WaitGroup
	alarms := openDatabase(t, f.foldDB)
	t.Cleanup(tasks.Wait)
	tasks.Go(func() { f.sim.run(t.Context()) })
	tasks.Go(func() { f.watchFold(t.Context(), alarms) })
	return f
}

// startBroker starts Mosquitto with the queue limit that the manual recommends. It has no persistence, so a restart loses
// all sessions, queues and retained states.
func (f *scaleFleet) startBroker() {
	f.broker = mosquittoAt(f.t, f.brokerAddr, "max_queued_messages 65000")
}

func (f *scaleFleet) addRealNodes() {
	for range f.hosts {
		h := &host{t: f.t, dir: f.t.TempDir()}
		h.launch()
		f.processes = append(f.processes, h)
	}

	for i := range f.real {
		n := &realNode{name: fmt.Sprintf("real-%05d", i), http: mqtttest.Port(f.t), broker: f.brokerAddr, host: f.processes[i%f.hosts]}
		if i < meteredNodes {
			m := newMeter(f.t, f.brokerAddr, n.name)
			f.meters, n.broker = append(f.meters, m), m.Addr()
		}
		f.nodes = append(f.nodes, &scaleNode{name: n.name, number: i, real: n})
	}

	if f.slowLink {
		f.meters[0].Throttle(slowLinkRate)
		f.meters[0].ThrottleDown(slowLinkRate)
	}
}

func (f *scaleFleet) addSimulatedNodes() {
	f.sim = &simulator{t: f.t, broker: f.brokerAddr, rejoin: f.period / 3, nodes: map[string]*simNode{}}
	for i := range f.simulated {
		name := fmt.Sprintf("sim-%05d", i)
		f.nodes = append(f.nodes, &scaleNode{name: name, number: i, sim: f.sim.add(name)})
	}
}

// position returns the part of a round that passes before a node's turn.
func (f *scaleFleet) position(n *scaleNode) float64 {
	if n.real != nil {
		return float64(n.number) / float64(f.real)
	}
	return float64(n.number) / float64(f.simulated)
}

// killHost kills the last host, and starts it again. Its nodes return in the next round.
func (f *scaleFleet) killHost() {
	h := f.processes[f.hosts-1]
	h.proc.stop(syscall.SIGKILL)
	h.launch()

	for _, n := range f.nodes {
		if n.real != nil && n.real.host == h {
			n.real.running = false
			f.killed = append(f.killed, n.name)
		}
	}
}

// turn is what a round does with a node, besides starting it if it is down and giving it an input.
type turn struct {
	skip    bool // do nothing at all
	lose    bool // the input's events are acknowledged and dropped
	newRun  bool // the input starts a second run
	stop    bool // stop the node after the input
	kill    bool // with stop: a simulated node sends only its will
	restart bool // with stop: start it again at once
}

func ordinaryTurn(*scaleNode) turn { return turn{} }

// startRound gives each node its turn, spread evenly over a duration. The result waits for the end of the round.
func (f *scaleFleet) startRound(over time.Duration, plan func(*scaleNode) turn) (wait func()) {
	f.rounds++
	ctx, round, began := f.t.Context(), f.rounds, time.Now()

	var turns sync.WaitGroup
	turns.Go(func() {
		for _, n := range f.nodes {
			if !retry.Sleep(ctx, time.Until(began.Add(time.Duration(f.position(n)*float64(over))))) {
				return
			}

			switch u := plan(n); {
			case u.skip:
			case n.sim != nil:
				simulatedTurn(n.sim, n.nextInput(round, u), u)
			default:
				in := n.nextInput(round, u)
				turns.Go(func() {
					if err := f.realTurn(ctx, n.real, in, u); err != nil && ctx.Err() == nil {
						f.t.Errorf("%s in round %d: %v", n.name, round, err)
					}
				})
			}
		}
		retry.Sleep(ctx, time.Until(began.Add(over)))
	})

	f.t.Cleanup(turns.Wait)
	return turns.Wait
}

func (f *scaleFleet) round(over time.Duration, plan func(*scaleNode) turn) {
	f.startRound(over, plan)()
}

// awaitJoined repeats a round until the fold has polled every simulated node. It paces its first polls.
func (f *scaleFleet) awaitJoined(round func()) {
	f.t.Helper()
	for began := time.Now(); f.sim.checkPolls(1) != nil; round() {
		if time.Since(began) > 2*testkit.Timeout {
			f.t.Fatalf("the nodes have not joined: %v", f.sim.checkPolls(1))
		}
	}
}

// nextInput adds an input to the node's list. The names of the runs cover all partitions.
func (n *scaleNode) nextInput(round int, u turn) scaleInput {
	in := scaleInput{
		round: round,
		run:   fmt.Sprint("pump-", n.number%100),
		id:    fmt.Sprint("input-", round),
		data:  fmt.Sprintf(`{"sensor":%q,"reading":%d}`, n.name, 10_000+round),
	}
	if u.lose {
		in.id = fmt.Sprint(lostPrefix, "-", round)
	}
	if u.newRun {
		in.run = fmt.Sprint("valve-", n.number%100)
	}

	n.inputs = append(n.inputs, in)
	return in
}

func simulatedTurn(n *simNode, in scaleInput, u turn) {
	n.start()
	n.give(in)
	if u.stop {
		n.stop(u.kill)
	}
	if u.restart {
		n.start()
	}
}

func (f *scaleFleet) realTurn(ctx context.Context, n *realNode, in scaleInput, u turn) error {
	if !n.running {
		if err := n.start(ctx); err != nil {
			return err
		}
	} else if err := checkHealth(ctx, n.http); err != nil {
		f.addProblem(n.name, err)
	}

	if err := n.give(ctx, in); err != nil || !u.stop {
		return err
	}
	if err := n.stop(ctx); err != nil || !u.restart {
		return err
	}
	return n.start(ctx)
}
