//go:build faults

package e2e

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// These tests run the Python example consumer in testdata/consumer against a real broker. They require python3 with
// paho-mqtt and zstandard, and fail instead of skipping if one is missing.

// python returns an interpreter that has both. Debian's packages are visible only to /usr/bin/python3, which may not be
// first in PATH.
func python(t *testing.T) string {
	t.Helper()
	for _, name := range []string{"python3", "/usr/bin/python3"} {
		if exec.Command(name, "-c", "import paho.mqtt.client, zstandard").Run() == nil {
			return name
		}
	}
	t.Fatal("no python3 has paho-mqtt and zstandard: apt-get install python3-paho-mqtt python3-zstandard")
	return ""
}

// consumer runs the example consumer, and can kill and restart it.
type consumer struct {
	t      *testing.T
	python string
	db     string
	proxy  *mqtttest.Proxy // between the consumer and its broker
	*process
	starts int
}

func newConsumer(t *testing.T, broker string) *consumer {
	t.Helper()
	return &consumer{t: t, python: python(t), db: filepath.Join(t.TempDir(), "events.db"), proxy: mqtttest.NewProxy(t, strings.TrimPrefix(broker, "tcp://"))}
}

// start starts the consumer, optionally under a command prefix such as strace. Each start writes stderr to a new logFile.
func (p *consumer) start(prefix ...string) {
	p.t.Helper()
	p.starts++
	args := append([]string{"-c", `exec "$@" 2>"$0"`, p.logFile()}, prefix...)
	args = append(args, p.python, "-B", "../../../testdata/consumer/consumer.py", p.db, "pupil", p.proxy.Addr())
	p.process = spawn(p.t, "sh", args...)
}

func (p *consumer) logFile() string { return fmt.Sprintf("%s.%d.log", p.db, p.starts) }

func (p *consumer) log() string {
	b, err := os.ReadFile(p.logFile())
	if err != nil && !os.IsNotExist(err) {
		p.t.Fatal(err)
	}
	return string(b)
}

func (p *consumer) awaitSubscribed() {
	p.t.Helper()
	testkit.Eventually(p.t, "the consumer is subscribed", func() bool {
		if p.exited() {
			p.t.Fatalf("the consumer exited: %v\n%s", p.err, p.log())
		}
		return strings.Contains(p.log(), "subscribed\n")
	})
}

func (p *consumer) kill() { p.stop(syscall.SIGKILL) }

// lineage returns the consumer's view of a run, which is given as /NODE/TENANT/RUN.
func (p *consumer) lineage(run string) string {
	p.t.Helper()
	return output(p.t, p.python, "-B", "../../../testdata/consumer/fold.py", p.db, run)
}

// number runs a query that returns one integer on the consumer's database.
func (p *consumer) number(query string) (n int) {
	p.t.Helper()
	db, err := sql.Open("sqlite", "file:"+p.db+"?mode=ro&_pragma=busy_timeout(60000)")
	if err != nil {
		p.t.Fatal(err)
	}
	defer db.Close()
	if err := db.QueryRow(query).Scan(&n); err != nil {
		p.t.Fatal(err)
	}
	return n
}

// The fold and the example consumer read the same stream while PUBACKs are lost, the relay and the consumer are killed, and
// a rewind undoes events that both have stored. Both must store each record once and show the same history, byte for byte.
func TestExampleConsumerCountsOnce(t *testing.T) {
	t.Parallel()
	bin, dir := binary(t), t.TempDir()
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	_, url := mosquitto(t)
	p := newConsumer(t, url)
	p.start()
	p.awaitSubscribed()
	startFold(t, url, foldDB)
	serve := spawn(t, bin, "serve", "--no-relay", "--node", "n", "--agent", "counter=go:counter", "--db", db)
	testkit.Eventually(t, "an input is accepted", func() bool {
		if serve.exited() {
			t.Fatal("serve exited")
		}
		return exec.Command(bin, "send", "counter", "r0", "--id", "0", "--db", db).Run() == nil
	})
	send := func(from, to int) {
		for i := from; i < to; i++ {
			output(t, bin, "send", "counter", fmt.Sprintf("r%d", i%3), "--id", strconv.Itoa(i), "--db", db)
		}
	}
	relayProxy := mqtttest.NewProxy(t, strings.TrimPrefix(url, "tcp://"))
	startRelay := func() *process { return spawn(t, bin, "relay", "--broker", relayProxy.URL(), "--db", db) }
	type head struct {
		Branch    string
		Step, LSN int64
	}
	// shipped waits until the runs are at these steps and all their records are shipped.
	shipped := func(steps ...int64) (heads []head) {
		t.Helper()
		for i, want := range steps {
			var h head
			testkit.Eventually(t, fmt.Sprintf("r%d is at step %d", i, want), func() bool {
				out := output(t, bin, "runs", "show", fmt.Sprintf("r%d", i), "--db", db, "-o", "json")
				if err := json.Unmarshal([]byte(out), &h); err != nil {
					t.Fatal(err)
				}
				return h.Step == want
			})
			heads = append(heads, h)
		}
		awaitShipped(t, db)
		return heads
	}
	// lose starts a relay, drops its PUBACKs until the fold has the given number of records, and kills it. Counting PUBACKs
	// would not work, because some of them are not for records.
	lose := func(records int) {
		t.Helper()
		relayProxy.DropPubacks(-1)
		relay := startRelay()
		testkit.Eventually(t, "the fold has the records whose PUBACKs were dropped", func() bool {
			out, err := exec.Command(bin, "fold", "verify", "--db", foldDB, "-o", "json").Output()
			return err == nil && strings.Contains(string(out), fmt.Sprintf(`"records":%d,`, records))
		})
		relay.stop(syscall.SIGKILL)
		relayProxy.DropPubacks(0)
	}

	relay := startRelay()
	send(1, 12)
	shipped(4, 4, 4)
	relay.stop(syscall.SIGKILL)
	send(12, 18)
	lose(3 + 18) // one start event per run, and one event per step
	delivered := p.proxy.Counts().Delivered
	relay = startRelay()
	p.proxy.Await("the consumer receives a resent record", func(c mqtttest.Counts) bool { return c.Delivered > delivered })
	p.kill()
	send(18, 24) // while the consumer is down
	shipped(8, 8, 8)
	p.start()
	output(t, bin, "rewind", "r1", "--to", "2", "--db", db)
	send(24, 30)
	p.awaitSubscribed()
	p.kill() // possibly with messages in flight
	relay.stop(syscall.SIGKILL)
	send(30, 36)
	lose(3 + 36 + 1) // the rewind adds one event
	startRelay()
	p.start()
	send(36, 42)

	for i, node := range shipped(14, 8, 14) {
		r := fmt.Sprintf("r%d", i)
		var want []byte
		testkit.Eventually(t, "the fold has the live lineage of "+r, func() bool {
			out, err := exec.Command(bin, "fold", "show", r, "--db", foldDB, "-o", "json").Output()
			want = out
			return err == nil && strings.Contains(string(out), fmt.Sprintf(`"branch":%q,"lsn":%d,`, node.Branch, node.LSN))
		})
		if n := int64(bytes.Count(want, []byte(`"type":"counted"`))); n != node.Step {
			t.Errorf("%s has %d events after %d steps", r, n, node.Step)
		}
		var got string
		testkit.Eventually(t, "the consumer has all of "+r, func() bool {
			got = p.lineage("/n/default/" + r)
			return strings.Contains(got, fmt.Sprintf(`"branch":%q,"lsn":%d,`, node.Branch, node.LSN))
		})
		if got != string(want) {
			t.Errorf("the consumer shows %s as\n%swant\n%s", r, got, want)
		}
	}
	var v struct{ Records, Duplicates, Abandoned int }
	if err := json.Unmarshal([]byte(output(t, bin, "fold", "verify", "--db", foldDB, "-o", "json")), &v); err != nil {
		t.Fatal(err)
	}
	if v.Duplicates < 12 || v.Abandoned != 6 {
		t.Errorf("got %+v, want at least 12 duplicates and exactly 6 abandoned events", v)
	}
	if rows, keys := p.number("SELECT count(*) FROM record"), p.number("SELECT count(DISTINCT source || ' ' || lsn) FROM record"); rows != v.Records || keys != v.Records {
		t.Errorf("the consumer has %d rows of %d records, want %d of each", rows, keys, v.Records)
	}
	if c := p.proxy.Counts(); c.Delivered < v.Records+12 {
		t.Errorf("the consumer received %d messages for %d records, want at least 12 duplicates", c.Delivered, v.Records)
	}
	for ; p.starts > 0; p.starts-- {
		if log := p.log(); strings.Contains(log, "CONFLICT") || strings.Contains(log, "malformed message") || strings.Contains(log, "Traceback") {
			t.Errorf("start %d of the consumer: %s", p.starts, log)
		}
	}
}

// counted returns the event with the given LSN of a run that only counts.
func counted(lsn int64) *record.Record {
	r := &record.Record{
		Node: "n", Key: record.BranchKey{Tenant: "default", Run: "r", Branch: "01KE0Z3Q6V4W8N2M5T7R9X1Y3B"}, LSN: lsn, PrevLSN: lsn - 1,
		Gen: 1, Epoch: 1, Step: lsn, Kind: record.Event, Type: "counted", Data: fmt.Appendf(nil, `{"n": %d}`, lsn), Occurred: 1, Recorded: 1,
	}
	if lsn == 1 {
		r.Type = record.TypeRunStarted
	}
	return r
}

func publishCounted(t *testing.T, url string, n int64) {
	t.Helper()
	c, err := mqtt.Dial(t.Context(), mqtt.Options{Broker: url, ClientID: "node"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for lsn := int64(1); lsn <= n; lsn++ {
		r := counted(lsn)
		d := c.Publish(record.Topics{}.Of(r), false, r.AppendCloudEvent(nil))
		<-d.Done()
		if err := d.Error(); err != nil {
			t.Fatal(err)
		}
	}
}

// The consumer is killed, or its disk fails, at each write of a commit. It acknowledges a message only after storing it, so
// the broker redelivers the rest. In the end no event is missing or stored twice.
func TestExampleConsumerLosesNothingInACommit(t *testing.T) {
	t.Parallel()
	const events = 100
	_, url := mosquitto(t)
	p := newConsumer(t, url)
	p.start()
	p.awaitSubscribed()
	p.kill()
	publishCounted(t, url, events)
	stored := 0
	// A record may be stored without a PUBACK, but never acknowledged without being stored.
	check := func(how string) {
		t.Helper()
		rows, acks := p.number("SELECT count(*) FROM record"), p.proxy.Counts().ClientPubacks
		if acks > rows {
			t.Errorf("%s: %d PUBACKs, but only %d records are stored", how, acks, rows)
		}
		stored = rows
	}
	// Only commits write to the WAL.
	start := func(fault string) {
		p.start("strace", "-f", "-qq", "-o", "/dev/null", "-P", p.db+"-wal", "-e", "trace=pwrite64", "-e", "inject=pwrite64:"+fault)
	}
	for at := 1; at <= 12; at++ {
		start(fmt.Sprintf("signal=KILL:when=%d", at))
		testkit.Eventually(t, fmt.Sprintf("the consumer is killed at write %d", at), p.exited)
		check(fmt.Sprintf("killed at write %d", at))
		if p.err == nil || p.err.Error() != "signal: killed" {
			t.Errorf("at write %d the consumer exited without being killed: %v\n%s", at, p.err, p.log())
		}
	}
	if stored == 0 {
		t.Error("inconclusive: every kill happened in the first commit")
	}
	for at := 1; at <= 6; at++ {
		start(fmt.Sprintf("error=ENOSPC:when=%d+", at))
		testkit.Eventually(t, fmt.Sprintf("the consumer exits because its disk fails from write %d", at), p.exited)
		check(fmt.Sprintf("disk full from write %d", at))
		if log := p.log(); p.err == nil || !strings.Contains(log, ", in fold\n") || !strings.Contains(log, "disk") {
			t.Errorf("the consumer exited with %v, want a disk error; log:\n%s", p.err, log)
		}
	}
	if stored == events {
		t.Error("inconclusive: every event was stored before the last fault")
	}
	p.start()
	testkit.Eventually(t, "everything is stored", func() bool { return p.number("SELECT count(*) FROM event") == events })
	if rows := p.number("SELECT count(*) FROM record"); rows != events {
		t.Errorf("%d rows for %d events", rows, events)
	}
	if got, want := p.lineage("/n/default/r"), fmt.Sprintf(`"lsn":%d,"records":[`, events); !strings.Contains(got, want) {
		t.Errorf("the consumer shows %s", got)
	}
}
