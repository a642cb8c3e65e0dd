//go:build faults && linux

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// A node and a fold lose power under load, while the broker stays up. The node has an ordinary and a pure agent.
// POSTRIDER_TEST_CUTS sets the number of cuts, and POSTRIDER_TEST_SEED the numbers of events between them.
//
// The databases are on an ext4 image on a loop device. For each cut, the test freezes the processes, shuts the file
// system down without flushing it (EXT4_IOC_SHUTDOWN), kills the processes and mounts the image again.
func TestPowerCutsLoseNothing(t *testing.T) {
	t.Parallel()
	cuts, seed := envNumber(t, "POSTRIDER_TEST_CUTS", 6), envNumber(t, "POSTRIDER_TEST_SEED", 1)
	t.Logf("POSTRIDER_TEST_SEED=%d POSTRIDER_TEST_CUTS=%d", seed, cuts)
	random := rand.New(rand.NewPCG(seed, 0))
	m := newPoweredMachine(t)

	ordinary := slices.Concat(m.newSenders("counter", "r0", 1), m.newSenders("counter", "r1", 1),
		m.newSenders("counter", "r2", 1), m.newSenders("counter", "r3", 1))
	for cut := range cuts {
		if m.boot(); cut%2 == 1 {
			m.restart()
		}

		// Several senders build a queue. The run is new, because one that was in flight at a cut takes single steps.
		stop := m.sendInputs(slices.Concat(ordinary, m.newSenders("pure", fmt.Sprint("p", cut), 8)))
		target := m.wire.acks.Load() + 1 + random.Int64N(800)
		testkit.Eventually(t, "the fold acknowledges more events", func() bool { return m.wire.acks.Load() >= target })
		m.disk.cutPower(m.processes...)
		stop()

		// Check before the restart, after which repeated steps and gap repair could hide a loss.
		published, acknowledged := m.wire.events()
		m.checkNodeHas(published)
		m.checkFoldHas(acknowledged)
	}

	m.boot()
	m.checkInputs()
	published, _ := m.wire.events()
	m.checkFoldHas(published)
	checkGroupsFormed(t, m.nodeDB, "pure")
	t.Logf("inputs per run: %v; %d events", m.accepted(), len(published))
}

// poweredMachine runs a node and a fold on one loopDisk.
type poweredMachine struct {
	t              *testing.T
	disk           *loopDisk
	wire           *eventTap
	node           *devNode
	nodeDB, foldDB string
	processes      []*process
	senders        []*inputSender
}

// inputSender sends one input at a time.
type inputSender struct {
	agent, run string
	number     int // unique among the senders
	accepted   int // acknowledged inputs; with number, also the ID of the next
}

func newPoweredMachine(t *testing.T) *poweredMachine {
	_, url := mosquitto(t) // outside the mount namespace
	disk := newLoopDisk(t)
	return &poweredMachine{
		t:      t,
		disk:   disk,
		wire:   newEventTap(t, strings.TrimPrefix(url, "tcp://")),
		node:   &devNode{t: t, http: mqtttest.Port(t), client: &http.Client{Timeout: testkit.Timeout}},
		nodeDB: filepath.Join(disk.dir, "n.db"),
		foldDB: filepath.Join(disk.dir, "f.db"),
	}
}

func (m *poweredMachine) boot() {
	start := func(addr string, args ...string) *process {
		cmd := exec.Command(binary(m.t), append(args, "--listen", addr)...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // an orphan would keep the image mounted
		return spawnCmd(m.t, cmd)
	}

	foldAddr := mqtttest.Port(m.t)
	m.processes = []*process{
		start(foldAddr, "fold", "--broker", m.wire.fold.URL(), "--db", m.foldDB),
		start(m.node.http, "serve", "--broker", m.wire.node.URL(), "--db", m.nodeDB,
			"--node", "n", "--agent", "counter=go:counter", "--agent", "pure=go:counter", "--pure", "pure"),
	}
	awaitReady(m.t, foldAddr)
	awaitReady(m.t, m.node.http)
}

// restart stops the processes cleanly and starts them again. No step is speculative in the first minute after a crash.
func (m *poweredMachine) restart() {
	testkit.Eventually(m.t, "the interrupted steps are retried", func() bool {
		return len(selectStrings(m.t, m.nodeDB, "SELECT name FROM run WHERE status = 'running'")) == 0
	})
	for _, p := range m.processes {
		stopRunning(m.t, p, syscall.SIGTERM)
	}
	m.boot()
}

// newSenders adds n senders for a run, and returns them.
func (m *poweredMachine) newSenders(agent, run string, n int) []*inputSender {
	for range n {
		m.senders = append(m.senders, &inputSender{agent: agent, run: run, number: len(m.senders)})
	}
	return m.senders[len(m.senders)-n:]
}

// accepted returns the number of acknowledged inputs by run.
func (m *poweredMachine) accepted() map[string]int {
	inputs := map[string]int{}
	for _, s := range m.senders {
		inputs[s.run] += s.accepted
	}
	return inputs
}

// sendInput sends a sender's next input. An acknowledged input is never sent again, so its loss would be permanent.
func (m *poweredMachine) sendInput(s *inputSender) bool {
	ok := m.node.postTo(s.agent, s.run, fmt.Sprint(s.number, "-", s.accepted), "{}")
	if ok {
		s.accepted++
	}
	return ok
}

// sendInputs lets each sender send until an input fails or stop is called.
func (m *poweredMachine) sendInputs(active []*inputSender) (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var senders sync.WaitGroup
	for _, s := range active {
		senders.Go(func() {
			for ctx.Err() == nil {
				if !m.sendInput(s) {
					return
				}
			}
		})
	}

	stop = func() { cancel(); senders.Wait() }
	m.t.Cleanup(stop)
	return stop
}

// storedRun is the output of runs show or fold show.
type storedRun struct {
	Branch  string
	LSN     int64
	Step    int
	Records []struct {
		LSN int64
		eventContent
	}
}

// show returns what the command "runs" or "fold" shows of a run.
func (m *poweredMachine) show(command, db, run string) (r storedRun) {
	m.t.Helper()
	m.disk.must(json.Unmarshal([]byte(output(m.t, binary(m.t), command, "show", run, "--db", db, "-o", "json")), &r))
	return r
}

func (m *poweredMachine) checkNodeHas(events eventSet) {
	m.t.Helper()
	for run := range events.runs() {
		r := m.show("runs", m.nodeDB, run)
		for key := range events {
			if key.run == run && (key.branch != r.Branch || key.lsn > r.LSN) {
				m.t.Fatalf("the node published %v, but its run ends at %s %d", key, r.Branch, r.LSN)
			}
		}
	}
}

func (m *poweredMachine) checkFoldHas(events eventSet) {
	m.t.Helper()
	stored := eventSet{}
	for run := range events.runs() {
		r := m.show("fold", m.foldDB, run)
		for _, e := range r.Records {
			stored[eventKey{run, r.Branch, e.LSN}] = e.String()
		}
	}

	for key, want := range events {
		if stored[key] != want {
			m.t.Fatalf("event %v: the fold has %q, want %q", key, stored[key], want)
		}
	}
}

// checkInputs checks that each input caused one step, and waits until the fold has the node's history.
func (m *poweredMachine) checkInputs() {
	for _, s := range m.senders { // the input that a cut interrupted may have been stored
		testkit.Eventually(m.t, "an input is accepted", func() bool { return m.sendInput(s) })
	}
	awaitShipped(m.t, m.nodeDB)

	for run, want := range m.accepted() {
		if r := m.show("runs", m.nodeDB, run); r.Step != want {
			m.t.Fatalf("run %s: %d acknowledged inputs caused %d steps", run, want, r.Step)
		}
	}
	testkit.Eventually(m.t, "the fold has the node's history", func() bool {
		return succeeds(m.t, binary(m.t), "fold", "verify", "--db", m.foldDB, "--against", m.nodeDB)
	})
}

type eventKey struct {
	run, branch string
	lsn         int64
}

// eventContent includes the time, which differs if a lost step is run again.
type eventContent struct {
	Type string
	Time time.Time
	Data json.RawMessage
}

func (c eventContent) String() string {
	return fmt.Sprintf("%s %d %s", c.Type, c.Time.UnixMicro(), c.Data)
}

// eventSet maps keys to their content.
type eventSet map[eventKey]string

func (s eventSet) runs() map[string]bool {
	runs := map[string]bool{}
	for key := range s {
		runs[key.run] = true
	}
	return runs
}

// eventTap records the events that a node publishes and those that a fold acknowledges, with a proxy for each.
type eventTap struct {
	node, fold *mqtttest.Proxy
	acks       atomic.Int64 // len(acknowledged)

	mu                      sync.Mutex
	published, acknowledged eventSet
}

func newEventTap(t *testing.T, broker string) *eventTap {
	w := &eventTap{
		node:         mqtttest.NewProxy(t, broker),
		fold:         mqtttest.NewProxy(t, broker),
		published:    eventSet{},
		acknowledged: eventSet{},
	}

	w.node.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		w.mu.Lock()
		defer w.mu.Unlock()
		for key, content := range eventsIn(p) {
			if first, again := w.published[key]; again && first != content {
				t.Errorf("event %v was published as %q and as %q", key, first, content)
			}
			w.published[key] = content
		}
		return mqtttest.Pass
	})

	delivered := map[uint16]eventSet{} // by packet ID
	w.fold.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case !up && p.Type == mqtttest.Publish:
			delivered[p.ID()] = eventsIn(p)
		case up && p.Type == mqtttest.Puback:
			maps.Copy(w.acknowledged, delivered[p.ID()])
			w.acks.Store(int64(len(w.acknowledged)))
		}
		return mqtttest.Pass
	})
	return w
}

// events returns what the proxies have seen so far.
func (w *eventTap) events() (published, acknowledged eventSet) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.published), maps.Clone(w.acknowledged)
}

// eventsIn returns the event in a PUBLISH packet, or nothing for a control message.
func eventsIn(p mqtttest.Packet) eventSet {
	var e struct {
		ID     int64 `json:"id,string"`
		Source string
		eventContent
	}
	if json.Unmarshal(p.Payload(), &e) != nil || e.ID == 0 {
		return nil
	}

	run, branch, _ := strings.Cut(strings.TrimPrefix(e.Source, "/n/default/"), "/")
	return eventSet{{run, branch, e.ID}: e.String()}
}
