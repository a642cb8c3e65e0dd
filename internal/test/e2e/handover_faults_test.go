//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// ring runs several nodes as separate processes that share one real broker.
type ring struct {
	t    *testing.T
	bin  string
	url  string
	dir  string
	proc map[string]*process
}

func newRing(t *testing.T) *ring {
	r := &ring{t: t, bin: binary(t), dir: t.TempDir(), proc: map[string]*process{}}
	_, r.url = anyBroker(t)
	return r
}

func (r *ring) db(node string) string { return filepath.Join(r.dir, node+".db") }

// start starts a node, killing it first if it is running. It waits for readiness only on the first start, because until then
// the database has no routes and the broker queues nothing for the node.
func (r *ring) start(node string, args ...string) {
	r.t.Helper()
	p, addr := r.proc[node], mqtttest.Port(r.t)
	if p != nil {
		p.stop(syscall.SIGKILL)
	}
	r.proc[node] = spawn(r.t, r.bin, append([]string{"serve", "--node", node, "--broker", r.url, "--db", r.db(node), "--listen", addr}, args...)...)
	if p == nil {
		awaitReady(r.t, addr)
	}
}

func (r *ring) try(node string, args ...string) error {
	_, err := r.run(node, args...)
	return err
}

func (r *ring) run(node string, args ...string) (string, error) {
	s := spawn(r.t, r.bin, append(args, "--db", r.db(node), "-o", "jsonl")...)
	<-s.done
	return s.stdout.String(), s.err
}

// steps returns the total number of steps in all runs of a node.
func (r *ring) steps(node string) (n int64) {
	r.t.Helper()
	out, err := r.run(node, "runs", "ls")
	if err != nil {
		r.t.Fatal(err)
	}
	for line := range strings.Lines(out) {
		var run struct{ Step int64 }
		if err := json.Unmarshal([]byte(line), &run); err != nil {
			r.t.Fatal(err)
		}
		n += run.Step
	}
	return n
}

// Two nodes hand inputs over to each other and are killed repeatedly. Each input is consumed exactly once.
func TestHandOverBetweenTwoNodes(t *testing.T) {
	t.Parallel()
	r := newRing(t)
	one, two := []string{"--agent", "a=go:counter", "--route", "b=n2"}, []string{"--agent", "b=go:counter", "--route", "a=n1"}
	r.start("n1", one...)
	r.start("n2", two...)
	const each = 40
	for i := range each {
		for from, agent := range map[string]string{"n1": "b", "n2": "a"} {
			testkit.Eventually(t, "an input is accepted", func() bool {
				return r.try(from, "send", agent, fmt.Sprint(agent, "-", i%3), "--id", strconv.Itoa(i)) == nil
			})
		}
		switch i % 10 {
		case 4:
			r.start("n1", one...)
		case 9:
			r.start("n2", two...)
		}
	}
	for _, node := range []string{"n1", "n2"} {
		testkit.Eventually(t, node+" has all inputs", func() bool { return r.steps(node) >= each })
		testkit.Eventually(t, node+" has shipped all records", func() bool {
			out, err := r.run(node, "outbox", "stats")
			return err == nil && strings.Contains(out, `"pending":0,`)
		})
	}
	for _, node := range []string{"n1", "n2"} {
		if n := r.steps(node); n != each {
			t.Errorf("%s took %d steps for %d inputs", node, n, each)
		}
	}
}

// Three nodes each route an agent to the next, and none hosts it. An input circulates as a single copy until it reaches the
// hop limit, and becomes one dead letter. Once a node hosts the agent, that node consumes new inputs.
func TestRoutingLoopEndsInOneDeadLetter(t *testing.T) {
	t.Parallel()
	r := newRing(t)
	next := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}
	for node, to := range next {
		r.start(node, "--agent", "own"+node+"=go:counter", "--route", "lost="+to)
	}
	for i := range 5 {
		if err := r.try("n1", "send", "lost", "run-1", "--id", strconv.Itoa(i)); err != nil {
			t.Fatal(err)
		}
	}
	dead := func() (list []string) {
		for node := range next {
			out, err := r.run(node, "inbox", "dead")
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(out) {
				list = append(list, node+" "+line)
			}
		}
		return list
	}
	testkit.Eventually(t, "all inputs are dead letters", func() bool { return len(dead()) >= 5 })
	for _, d := range dead() {
		// Eight hops from n1 end at n3.
		if !strings.HasPrefix(d, "n3 ") || !strings.Contains(d, "was handed over 8 times") {
			t.Errorf("dead letter %s", d)
		}
	}
	if n := len(dead()); n != 5 {
		t.Errorf("%d dead letters of 5 inputs", n)
	}

	r.start("n2", "--agent", "lost=go:counter", "--route", "lost=n3")
	for i := range 5 {
		if err := r.try("n3", "send", "lost", "run-2", "--id", strconv.Itoa(i)); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "n2 has consumed the inputs", func() bool { return r.steps("n2") >= 5 })
	if n := r.steps("n2"); n != 5 {
		t.Errorf("n2 took %d steps for 5 inputs", n)
	}
}
