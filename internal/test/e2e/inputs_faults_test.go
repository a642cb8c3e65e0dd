//go:build faults

package e2e

import (
	"bytes"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// devNode runs postrider dev, on the same addresses after each restart.
type devNode struct {
	t          *testing.T
	bin, db    string
	http, mqtt string
	proc       *process
	client     *http.Client
	foldDB     string
}

func newDev(t *testing.T) *devNode {
	d := &devNode{t: t, bin: binary(t), db: filepath.Join(t.TempDir(), "n.db"), http: mqtttest.Port(t), mqtt: mqtttest.Port(t), client: &http.Client{}}
	d.foldDB = strings.TrimSuffix(d.db, ".db") + ".fold.db"
	d.start()
	return d
}

func (d *devNode) start() {
	d.t.Helper()
	d.proc = spawn(d.t, d.bin, "dev", "--node", "n", "--db", d.db, "--listen", d.http, "--mqtt", d.mqtt, "--public", "counter")
	awaitReady(d.t, d.http)
}

// post sends an input over HTTP and reports whether it was accepted. If not, the caller must resend it.
func (d *devNode) post(run, id, data string) bool { return d.postTo("counter", run, id, data) }

func (d *devNode) postTo(agent, run, id, data string) bool {
	url := "http://" + d.http + "/v1/tenants/default/agents/" + agent + "/runs/" + run + "/inputs"
	req, err := http.NewRequest(http.MethodPost, url, strings.NewReader(data))
	if err != nil {
		d.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Idempotency-Key", id)
	resp, err := d.client.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	var b bytes.Buffer
	if _, err := b.ReadFrom(resp.Body); err != nil {
		return false
	}
	if resp.StatusCode != http.StatusAccepted && resp.StatusCode != http.StatusServiceUnavailable {
		d.t.Errorf("%s: %s", resp.Status, &b)
	}
	return resp.StatusCode == http.StatusAccepted
}

// The same ID is sent 20 times concurrently, over the CLI, HTTP and MQTT. Only one input is stored.
func TestOneIDOverThreeTransportsIsOneInput(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	c, err := mqtt.Dial(t.Context(), mqtt.Options{Broker: "tcp://" + d.mqtt, ClientID: "sender"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const data = `{"n": 9007199254740993}`
	var wg sync.WaitGroup
	for i := range 20 {
		wg.Go(func() {
			switch i % 3 {
			case 0:
				s := spawn(t, d.bin, "send", "counter", "run-1", "--id", "x", "--data", data, "--db", d.db)
				if <-s.done; s.err != nil {
					t.Errorf("send: %v", s.err)
				}
			case 1:
				if !d.post("run-1", "x", data) {
					t.Error("the HTTP input was not accepted")
				}
			default:
				del := c.Publish(record.Topics{}.AgentInbox("default", "counter"), false,
					[]byte(`{"specversion":"1.0","id":"1","source":"/s","type":"message","inputid":"x","torun":"run-1","data":`+data+`}`))
				if <-del.Done(); del.Error() != nil {
					t.Errorf("publish: %v", del.Error())
				}
			}
		})
	}
	wg.Wait()
	testkit.Eventually(t, "all MQTT messages are processed", func() bool {
		resp, err := d.client.Get("http://" + d.http + "/metrics")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		var b bytes.Buffer
		_, err = b.ReadFrom(resp.Body)
		m := b.String()
		taken := 0
		for line := range strings.Lines(m) {
			if strings.HasPrefix(line, "postrider_inbound_messages_total{") {
				n, err := strconv.Atoi(strings.TrimSpace(line[strings.LastIndex(line, " "):]))
				if err != nil {
					t.Error(err)
				}
				taken += n
			}
		}
		return err == nil && taken == 6
	})
	if out := output(t, d.bin, "inbox", "ls", "--db", d.db, "--run", "run-1", "--state", "consumed", "--state", "dead", "--state", "pending", "--state", "running", "-o", "jsonl"); strings.Count(out, "\n") != 1 {
		t.Errorf("inputs: %s", out)
	}
	testkit.Eventually(t, "the input is consumed", func() bool {
		return strings.Contains(output(t, d.bin, "runs", "show", "run-1", "--db", d.db, "-o", "json"), `"step":1,`)
	})
}

// A node is killed repeatedly while 200 inputs are sent over HTTP, each retried until it is accepted. The counter must reach
// exactly 200, and the fold must have one event for each input.
func TestKilledNodeExportsEachInputOnce(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	for i := 1; i <= 200; i++ {
		if i%17 == 0 {
			killed := d.proc
			go killed.stop(syscall.SIGKILL) // races with the next request
			d.post("run-1", strconv.Itoa(i), "{}")
			<-killed.done
			d.start()
		}
		testkit.Eventually(t, "an input is accepted", func() bool { return d.post("run-1", strconv.Itoa(i), "{}") })
	}
	testkit.Eventually(t, "the run is at step 200", func() bool {
		out := output(t, d.bin, "runs", "show", "run-1", "--db", d.db, "-o", "json")
		return strings.Contains(out, `"step":200,`) && strings.Contains(out, `"state":{"n":200}`)
	})
	testkit.Eventually(t, "the fold has all events", func() bool {
		s := spawn(t, d.bin, "fold", "show", "run-1", "--db", d.foldDB, "-o", "json")
		<-s.done
		return s.err == nil && strings.Contains(s.stdout.String(), `"lsn":201,`) && strings.Count(s.stdout.String(), `"counted"`) == 200
	})
	if out := output(t, d.bin, "inbox", "ls", "--db", d.db, "-o", "jsonl"); out != "" {
		t.Errorf("inputs are still pending: %s", out)
	}
	output(t, d.bin, "fold", "verify", "--db", d.foldDB)
	testkit.Eventually(t, "all PUBACKs are stored", func() bool {
		return strings.Contains(output(t, d.bin, "outbox", "stats", "--db", d.db, "-o", "json"), `"shipped":201,`)
	})
}
