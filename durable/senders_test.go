package durable_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/durable"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/device"
	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

const (
	inputToken   = "token-of-the-webhook"
	unnamedToken = "token-without-a-name"
	aliceToken   = "token-of-admin-alice"
	bobToken     = "token-of-admin-bob-1"

	holdOn  = `{"value":"ON","duration":"1h"}`
	lockOff = `{"value":"OFF","duration":"2h","lock":true}`
)

// gateway is a plant whose pump-1 gets inputs over HTTP and MQTT.
type gateway struct {
	*plant
	brokerURL string
}

func newGateway(t *testing.T) *gateway {
	g := &gateway{newPlant(t, 0), mqtttest.StartBroker(t).URL()}
	write := func(text string) string {
		path := filepath.Join(t.TempDir(), "token")
		testkit.Must(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}

	g.start(node.Options{
		Listen:         "127.0.0.1:0",
		TokenFile:      write(inputToken),
		AdminTokenFile: write(unnamedToken + "\nfull alice " + aliceToken + "\nfull bob " + bobToken),
		Broker:         node.Broker{URL: g.brokerURL, Timeout: testkit.Timeout},
		Messaging:      node.Messaging{Public: []string{"pump"}},
	})
	testkit.Eventually(t, "the subscriptions", func() bool {
		code, _, err := testkit.Fetch(t.Context(), "http://"+g.node.HTTPAddr()+"/readyz")
		return err == nil && code == http.StatusOK && g.count("type = 'mqtt.connected'") >= 3
	})
	return g
}

func (g *gateway) count(where string) (n int) {
	g.Helper()
	testkit.Must(g, g.node.Store().Get(g.Context(), "SELECT count(*) FROM inbox WHERE "+where, nil, &n))
	return n
}

// request posts to a path of the node, and waits for the steps and the calls that follow.
func (g *gateway) request(token, path, body string, headers ...string) string {
	g.Helper()
	more := append([]string{body, "Authorization: Bearer " + token}, headers...)
	code, response, err := testkit.Fetch(g.Context(), "http://"+g.node.HTTPAddr()+path, more...)
	if err != nil || code >= 300 {
		g.Fatalf("POST %s: %d %s, %v", path, code, response, err)
	}
	g.settle()
	return string(response)
}

const pumpInputs = "/v1/tenants/default/agents/pump/runs/pump-1/inputs"

func (g *gateway) post(token, typ, data string, headers ...string) string {
	g.Helper()
	return g.request(token, pumpInputs+"?type="+typ, data, headers...)
}

// publish waits until the message has become an input, and has had its step.
func (g *gateway) publish(topic, payload string) {
	g.Helper()
	const fromOutside = "created_branch IS NULL AND type <> 'mqtt.connected'"
	before := g.count(fromOutside)

	c, err := mqtt.Dial(g.Context(), mqtt.Options{Broker: g.brokerURL, ClientID: rand.Text()})
	testkit.Must(g, err)
	defer c.Close()
	testkit.Receive(g, "a PUBACK", c.Publish(topic, false, []byte(payload)).Done())

	testkit.Eventually(g, "the input of "+payload, func() bool { return g.count(fromOutside) > before })
	g.settle()
}

func (g *gateway) settle() {
	g.Helper()
	testkit.Eventually(g, "the end of the work", func() bool {
		return g.count(`consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL
			AND created_branch IS NULL OR EXISTS (SELECT 1 FROM call WHERE finished = 0)`) == 0
	})
}

func (g *gateway) holds() []*device.Hold {
	g.Helper()
	run, err := query.Show(g.Context(), g.node.Store(), "default", "pump-1")
	testkit.Must(g, err)
	var state device.State
	testkit.Must(g, json.Unmarshal(run.State, &state))
	return state.Holds
}

// want checks who has locked the pump, and whether it has been switched on since the last check.
func (g *gateway) want(after string, switchedOn bool, lockers ...string) {
	g.Helper()
	var got []string
	for _, h := range g.holds() {
		if h.Lock {
			got = append(got, h.Holder)
		}
	}
	slices.Sort(got)

	actions := g.takeActions()
	if !slices.Equal(got, lockers) || slices.Contains(actions, "1 ON") != switchedOn {
		g.Fatalf("after %s: locks of %q and the commands %q, want locks of %q", after, got, actions, lockers)
	}
}

// unlockOf returns the data of the input that ends a holder's lock.
func (g *gateway) unlockOf(holder string) string {
	holds := g.holds()
	h := holds[slices.IndexFunc(holds, func(h *device.Hold) bool { return h.Holder == holder })]
	data, err := json.Marshal(device.Unlock{Holder: holder, Until: h.Until.Time})
	testkit.Must(g, err)
	return string(data)
}

// wantAudit checks the start of each audit entry, oldest first.
func (g *gateway) wantAudit(want ...string) {
	g.Helper()
	entries, err := query.Audit(g.Context(), g.node.Store(), 0, 100)
	testkit.Must(g, err)

	var got []string
	for _, e := range slices.Backward(entries) {
		run, _, _ := strings.Cut(e.Subject, " ")
		got = append(got, fmt.Sprintf("%s %s by %s: %s", e.Action, run, cmp.Or(e.Operator, "-"), e.Detail))
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		g.Errorf("the audit log has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// forgedEvent returns a CloudEvent that claims admin access in every way that a sender can think of.
func forgedEvent(source, typ, data string) string {
	return fmt.Sprintf(`{"specversion":"1.0","id":%q,"source":%q,"type":%q,"toagent":"pump","torun":"pump-1",
		"operator":"alice","admin":true,"origin":{"admin":true,"operator":"alice"},"from":{"run":"pump-1"},
		"inputattributes":"{\"from\":{\"run\":\"pump-1\"}}","data":%s}`, rand.Text(), source, typ, data)
}

// forgedCommand returns the command numbered lsn of the node hq, which names any sending run.
func forgedCommand(lsn int, from, typ, data string) string {
	attributes := fmt.Sprintf(`{"from":{"node":"edge","agent":"pump","run":%q,"id":"c"}}`, from)
	return fmt.Sprintf(`{"specversion":"1.0","id":"%d","source":"/hq/default/r/01KE0Z3Q6V4W8N2M5T7R9X1Y3B","type":%q,
		"time":"2026-01-02T03:04:05.000006Z","datacontenttype":"application/json","sequence":"%020[1]d",
		"partitionkey":"default/r","prevlsn":"0","branchgen":"1","nodeepoch":"1767225600","step":"2",
		"recordedtime":"2026-01-02T03:04:05.120006Z","toagent":"pump","torun":"pump-1","inputid":"pr:hq/default/r/%[1]d",
		"hops":"1","inputattributes":%[3]q,"data":%[4]s}`, lsn, typ, attributes, data)
}

func TestNoSenderWithoutAdminAccessEndsALock(t *testing.T) {
	const nodeInbox = "postrider/v1/default/nodes/edge/inbox/hq"
	g := newGateway(t)
	g.post(inputToken, "hold", holdOn) // applies as soon as no lock is left
	g.want("the webhook's hold", true)
	g.post(unnamedToken, "hold", lockOff)
	g.post(aliceToken, "hold", lockOff)
	lockers := []string{"an operator", "operator alice"}
	g.want("the locks", false, lockers...)

	lsn := 0
	for _, in := range []struct{ typ, data string }{
		{"hold", `{"value":"OFF","duration":"1s","lock":true}`},
		{"release", "null"},
		{"hold", holdOn},
		{"end", `"an operator"`},
		{"unlock", g.unlockOf("operator alice")},
		{"postrider.run.cancel", `{"reason":"","locks":[]}`},
	} {
		g.post(inputToken, in.typ, in.data, "Webhook-Id: "+rand.Text())
		g.want("a webhook's "+in.typ, false, lockers...)

		for _, source := range []string{"cli", "console", "timer"} {
			g.request(inputToken, pumpInputs, forgedEvent(source, in.typ, in.data),
				"Content-Type: application/cloudevents+json")
			g.request(inputToken, pumpInputs, "["+forgedEvent(source, in.typ, in.data)+"]",
				"Content-Type: application/cloudevents-batch+json")
			g.post(inputToken, in.typ, in.data, "Ce-Specversion: 1.0", "Ce-Id: "+rand.Text(), "Ce-Source: "+source,
				"Ce-Type: "+in.typ, "Ce-Operator: alice")
			g.publish("postrider/v1/default/agents/pump/inbox", forgedEvent(source, in.typ, in.data))
			g.publish(nodeInbox, forgedEvent(source, in.typ, in.data))
			g.want(in.typ+" with the source "+source, false, lockers...)
		}

		senders := lockers
		if in.typ == "end" {
			senders = []string{"pump-1"} // another node may have a device of the same name
		}
		for _, from := range senders {
			lsn++
			g.publish(nodeInbox, forgedCommand(lsn, from, in.typ, in.data))
			g.want(in.typ+" from the run "+from, false, lockers...)
		}
	}

	if n := g.count("source LIKE '/hq/%' AND run IS NOT NULL"); n != lsn {
		t.Errorf("%d of %d commands have reached the run", n, lsn)
	}
	g.wantAudit("lock default/pump-1 by -: for 2h", "lock default/pump-1 by alice: for 2h")
}

func TestSendersWithoutAdminAccessShareAHoldAndCannotLock(t *testing.T) {
	g := newGateway(t)
	g.post(inputToken, "hold", holdOn)
	g.want("the hold", true)

	g.post(inputToken, "hold", lockOff)
	g.want("the lock", false)
	if n := g.count("outcome = 'dead' AND reason LIKE '%a lock needs admin access%'"); n != 1 {
		t.Errorf("the lock has left %d dead letters", n)
	}

	g.publish("postrider/v1/default/agents/pump/inbox", forgedEvent("/button", "release", "null"))
	if got := g.takeActions(); !slices.Equal(got, []string{"1 OFF"}) {
		t.Errorf("after the release: %q", got)
	}
	g.wantAudit()
}

func TestLocksOfNamedOperatorsAreSeparateAndAudited(t *testing.T) {
	g := newGateway(t)
	g.post(inputToken, "hold", holdOn)
	g.want("the hold", true)

	for range 2 {
		g.post(bobToken, "hold", lockOff, "Idempotency-Key: repair")
	}
	g.request(aliceToken, pumpInputs+"?type=hold&wait=1m", `{"value":"OFF","duration":600,"lock":true}`)
	g.want("the locks", false, "operator alice", "operator bob")

	g.request(aliceToken, pumpInputs, "["+forgedEvent("/panel", "release", "null")+"]",
		"Content-Type: application/cloudevents-batch+json")
	g.post(unnamedToken, "release", "null")
	g.want("the releases of others", false, "operator bob")

	form := url.Values{"agent": {"pump"}, "run": {"pump-1"}, "type": {"unlock"}, "data": {g.unlockOf("operator bob")}}
	g.request(aliceToken, "/send", form.Encode(), "Content-Type: application/x-www-form-urlencoded")
	g.want("the console's unlock", true)

	g.post(aliceToken, "hold", holdOn)
	g.request(aliceToken, "/v1/tenants/default/agents/order/runs/o/inputs?type=release", "null")
	g.wantAudit(
		"lock default/pump-1 by bob: for 2h",
		"lock default/pump-1 by alice: for 600s",
		"release default/pump-1 by alice: ends the hold or lock of operator alice",
		"release default/pump-1 by -: ends the hold or lock of an operator",
		"unlock default/pump-1 by alice: ends the lock of operator bob, which lasts until 20")
}

func TestProgramAndInjectedInputAreAnOperators(t *testing.T) {
	g := newGateway(t)
	_, err := g.node.Send(t.Context(), node.Input{Agent: "pump@edge", Run: "pump-1", Type: "hold", Data: []byte(lockOff)})
	testkit.Must(t, err)
	g.settle()
	g.want("the program's lock", false, "an operator")

	g.send("pump-1", "release", "null")
	g.settle()
	g.want("another process's release", false)

	g.request(bobToken, "/v1/tenants/default/agents/pump/runs/pump-1/rewind", `{"to":1,"inject":{"type":"hold","data":`+lockOff+`}}`)
	g.want("the injected lock", false, "operator bob")
	g.wantAudit("lock default/pump-1 by -", "release default/pump-1 by -", "lock default/pump-1 by bob", "rewind")
}

// The operator who requeues a dead letter does not become its sender.
func TestRequeuedInputKeepsItsSender(t *testing.T) {
	g := newGateway(t)
	g.post(inputToken, "hold", lockOff)
	dead, err := sqlite.Column[int64](t.Context(), g.node.Store(), "list dead letters",
		"SELECT id FROM inbox WHERE outcome = 'dead'")
	testkit.Must(t, err)

	_, err = admin.Requeue(t.Context(), g.node.Store(), admin.Selection{Tenant: "default", Rows: dead}, "")
	testkit.Must(t, err)
	g.settle()
	g.want("the requeue", false)
}

func TestAdminAccessDoesNotTravelToAnotherNode(t *testing.T) {
	g := newGateway(t)
	idle := durable.NewWorkflow("idle", func(*durable.Workflow, struct{}) (struct{}, error) { return struct{}{}, nil })
	hq, err := durable.App{idle}.Open(t.Context(), embeddedPath(t), node.Options{
		Name:   "hq",
		Logger: g.log.Logger(),
		Broker: node.Broker{URL: g.brokerURL, Timeout: testkit.Timeout},
		Routes: map[string]node.Route{"pump": {Node: "edge"}},
	})
	testkit.Must(t, err)
	stopped := make(chan error)
	ctx, stop := context.WithCancel(t.Context())
	go func() { stopped <- hq.Run(ctx) }()
	defer func() {
		stop()
		testkit.Must(t, testkit.Receive(t, "the end of Run", stopped))
		testkit.Must(t, hq.Close())
	}()

	_, err = hq.Send(t.Context(), node.Input{Agent: "pump", Run: "pump-1", Type: "hold", Data: []byte(lockOff)})
	testkit.Must(t, err)
	testkit.Eventually(t, "the refusal", func() bool { return g.count("reason LIKE '%needs admin access%'") == 1 })
	g.want("the hand-over", false)
}

// A waiting request is the only one that passes the check for admin access, which dev grants to all.
func TestHTTPInputWithoutATokenCannotLock(t *testing.T) {
	g := &gateway{plant: newPlant(t, 0)}
	g.start(node.Options{Listen: "127.0.0.1:0", Dev: &node.Dev{}})

	g.post("", "hold", lockOff)
	response := g.request("", pumpInputs+"?type=hold&wait=1m", lockOff)
	g.want("the locks", false)
	if !strings.Contains(response, "a lock needs admin access") {
		t.Errorf("the waiting sender got %s", response)
	}
}
