//go:build faults

package e2e

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// fleet is the nodes and folds of one contract case. It has its own topic root, so that cases can share a broker.
type fleet struct {
	t      *testing.T
	broker *contractBroker
	name   string // the topic root; device topics start with name+"-devices"
	dir    string
	inputs int // the number of inputs posted, which gives each a new ID
}

func newFleet(t *testing.T, broker *contractBroker) *fleet {
	return &fleet{t: t, broker: broker, name: filepath.Base(t.Name()), dir: t.TempDir()}
}

// member is a node or a fold. It keeps its database and HTTP address when it is restarted.
type member struct {
	*fleet
	db, http string
	args     []string
	env      []string // additional variables
	proc     *process
	log      testkit.Log // the stderr of all its processes
}

// node returns a node that hosts the agent counter and is not started yet.
func (f *fleet) node(name string, args ...string) *member {
	return f.member(append([]string{"serve", "--node", name, "--agent", "counter=go:counter"}, args...))
}

// fold returns a fold that is not started yet.
func (f *fleet) fold() *member { return f.member([]string{"fold"}) }

func (f *fleet) member(args []string) *member {
	m := &member{fleet: f, db: filepath.Join(f.t.TempDir(), "postrider.db"), http: mqtttest.Port(f.t), args: args}
	f.t.Cleanup(func() {
		if f.t.Failed() || testing.Verbose() {
			f.t.Logf("log of %s:\n%s", strings.Join(args, " "), &m.log)
		}
	})
	return m
}

func (m *member) command(args ...string) *exec.Cmd {
	cmd := exec.Command(binary(m.t), args...)
	cmd.Env = slices.Concat(os.Environ(), m.env, []string{"POSTRIDER_DB=" + m.db, "POSTRIDER_TOPIC_ROOT=" + m.name})
	return cmd
}

// launch starts the process with additional arguments, and does not wait for it.
func (m *member) launch(args ...string) {
	cmd := m.command(slices.Concat(m.args, []string{"--listen", m.http}, args)...)
	cmd.Stderr = &m.log
	m.proc = spawnCmd(m.t, cmd)
}

// start starts the process on the broker, and waits until it is ready.
func (m *member) start() *member {
	m.t.Helper()
	m.launch(m.broker.flags()...)
	awaitReady(m.t, m.http)
	return m
}

func (m *member) stop() { m.proc.stop(syscall.SIGTERM) }

// try runs a command on the member's database and returns its stdout. An error includes all output.
func (m *member) try(args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := m.command(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

// run is try for a command that must succeed.
func (m *member) run(args ...string) string {
	m.t.Helper()
	out, err := m.try(args...)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// decode runs a command that must succeed, and decodes its JSON output into v.
func (m *member) decode(v any, args ...string) {
	m.t.Helper()
	if out := m.run(append(args, "-o", "json")...); json.Unmarshal([]byte(out), v) != nil {
		m.t.Fatalf("%s: unexpected output: %s", strings.Join(args, " "), out)
	}
}

// await polls until check returns nil, and reports its last error if it never does.
func (f *fleet) await(what string, check func() error) {
	f.t.Helper()
	var err error
	defer func() {
		if err != nil {
			f.t.Logf("%s: %v", what, err)
		}
	}()
	testkit.EventuallyEvery(f.t, 100*time.Millisecond, what, func() bool { err = check(); return err == nil })
}

// post gives the node n inputs over HTTP, spread evenly over the runs.
func (m *member) post(n int, runs ...string) {
	m.t.Helper()
	api := &devNode{t: m.t, http: m.http, client: http.DefaultClient}
	for i := range n {
		m.inputs++
		testkit.Eventually(m.t, "an input is accepted", func() bool { return api.post(runs[i%len(runs)], strconv.Itoa(m.inputs), "{}") })
	}
}

// steps returns the number of steps that a run has taken, which is 0 if it does not exist.
func (m *member) steps(run string) int {
	m.t.Helper()
	var runs []struct {
		Run  string
		Step int
	}
	m.decode(&runs, "runs", "ls")
	for _, r := range runs {
		if r.Run == run {
			return r.Step
		}
	}
	return 0
}

// awaitSteps waits until a run has taken want steps and no input is pending. It fails the test if the run took more.
func (m *member) awaitSteps(run string, want int) {
	m.t.Helper()
	m.await(fmt.Sprintf("run %s has taken %d steps", run, want), func() error {
		if n := m.steps(run); n < want {
			return fmt.Errorf("it has taken %d", n)
		}
		if pending := m.run("inbox", "ls", "-o", "jsonl"); pending != "" {
			return fmt.Errorf("inputs are pending: %s", pending)
		}
		return nil
	})
	if n := m.steps(run); n != want {
		m.t.Errorf("run %s took %d steps, want %d", run, n, want)
	}
}

// awaitReceipts waits until the node has shipped everything and has a receipt for each command. It reads the database,
// because the command line shows a missing receipt only after a minute or more.
func (m *member) awaitReceipts() {
	m.t.Helper()
	awaitShipped(m.t, m.db)
	db, err := sql.Open("sqlite", "file:"+m.db+"?mode=ro&_pragma=busy_timeout(60000)")
	if err != nil {
		m.t.Fatal(err)
	}
	defer db.Close()
	m.await("every command has a receipt", func() error {
		var n int
		if err := db.QueryRow(`SELECT count(*) FROM unreceipted`).Scan(&n); err != nil || n == 0 {
			return err
		}
		return fmt.Errorf("%d commands have none", n)
	})
}

// awaitHistory waits until the fold verifies against the node and has exactly that many of its events.
func (m *member) awaitHistory(node *member, events int) {
	m.t.Helper()
	m.await("the fold has the node's history", func() error {
		out, err := m.try("fold", "verify", "--against", node.db, "-o", "json")
		if err != nil {
			return err
		}
		var v struct {
			Marks, Malformed int
			Against          struct{ Same int }
		}
		if err := json.Unmarshal([]byte(out), &v); err != nil || v.Against.Same != events || v.Marks+v.Malformed > 0 {
			return fmt.Errorf("want %d identical events and no marks or malformed messages, got %s", events, out)
		}
		return nil
	})
}

// publish sends messages as a device would, and waits for the PUBACK of each.
func (f *fleet) publish(topic string, payloads ...string) {
	f.t.Helper()
	c, err := mqtt.Dial(f.t.Context(), clientOptions(f.broker.url, f.name+"-device"))
	if err != nil {
		f.t.Fatal(err)
	}
	defer c.Close()
	for _, payload := range payloads {
		delivery := c.Publish(topic, false, []byte(payload))
		if testkit.Receive(f.t, "the PUBACK", delivery.Done()); delivery.Error() != nil {
			f.t.Fatalf("publish to %s: %v", topic, delivery.Error())
		}
	}
}

// awaitSubscribed publishes to topic until the node has the run that the topic leads to. Readiness is not enough, because
// a subscription may take effect after its SUBACK.
func (m *member) awaitSubscribed(topic, run string) {
	m.t.Helper()
	m.await("the node receives "+topic, func() error {
		if m.publish(topic, "probe"); m.steps(run) == 0 {
			return fmt.Errorf("run %s has taken no step", run)
		}
		return nil
	})
}

// subscribe returns a plain subscriber, once its subscription has taken effect. It also receives some probes.
func (f *fleet) subscribe(filter string) *mqtt.Subscriber {
	consumer, err := mqtt.Subscribe(f.t.Context(), clientOptions(f.broker.url, f.name+"-consumer"),
		mqtt.Subscription{Filters: []string{filter, f.name + "-devices/probe"}})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(consumer.Close)

	f.await("the subscription has taken effect", func() error {
		if f.publish(f.name+"-devices/probe", "{}"); len(consumer.C()) == 0 {
			return fmt.Errorf("nothing has arrived")
		}
		return nil
	})
	return consumer
}
