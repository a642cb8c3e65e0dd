package durable_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/durable"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// plant has pumps that a tool switches, and a payment that lasts until the test ends it.
type plant struct {
	*testing.T
	app  durable.App
	path string
	node *node.Node
	log  testkit.Log

	// virtual is for a test in a bubble, whose time the system's uptime does not follow.
	virtual bool

	stop    context.CancelFunc
	stopped chan struct{}
	paid    chan struct{} // ends the payment

	mu      sync.Mutex
	actions []string
}

// newPlant gives the payment and the pumps the concurrency, unless it is 0.
func newPlant(t *testing.T, concurrency int) *plant {
	p := &plant{T: t, path: embeddedPath(t), paid: make(chan struct{})}
	pay := durable.NewTool("pay", func(ctx context.Context, order string) (string, error) {
		p.note("pay " + order)
		select {
		case <-p.paid:
		case <-ctx.Done():
		}
		return order, ctx.Err()
	}).Timeout(time.Hour)
	relay := durable.NewTool("relay", func(_ context.Context, c durable.DeviceCommand[string]) (struct{}, error) {
		p.note(c.Device + " " + c.Value)
		return struct{}{}, nil
	}).Idempotent()
	if concurrency != 0 {
		pay, relay = pay.Concurrency(concurrency), relay.Concurrency(concurrency)
	}

	pumps := durable.NewDevices("pump", []string{"1", "2", "3"}, durable.DeviceOptions[string]{Tool: relay, Rest: new("OFF")})
	order := durable.NewWorkflow("order", func(w *durable.Workflow, name string) (string, error) {
		receipt, err := pay.Call(w, name)
		pumps.Hold(w, "3", "ON", 3*time.Second)
		return receipt, err
	})
	p.app = durable.App{pay, relay, pumps, order}
	return p
}

// startVirtualPlant starts a plant in a bubble, and lets its pumps come to rest.
func startVirtualPlant(t *testing.T, concurrency int) *plant {
	p := newPlant(t, concurrency)
	p.virtual = true
	p.start(node.Options{})
	p.after(time.Second, "1 OFF", "2 OFF", "3 OFF")
	return p
}

func (p *plant) open(o node.Options) *node.Node {
	if !p.virtual {
		n, err := p.app.Open(p.Context(), p.path, o)
		testkit.Must(p, err)
		return n
	}

	declared, err := p.app.Build(o.Logger)
	testkit.Must(p, err)
	o, err = declared.AddTo(o)
	testkit.Must(p, err)
	n, err := node.OpenVirtual(p.Context(), p.path, o)
	testkit.Must(p, err)
	return n.Node
}

func (p *plant) start(o node.Options) {
	o.Name, o.Logger = "edge", p.log.Logger()
	n := p.open(o)

	ctx, stop := context.WithCancel(p.Context())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		if err := n.Run(ctx); err != nil {
			p.Error(err)
		}
	}()
	p.node, p.stop, p.stopped = n, stop, stopped
	p.Cleanup(func() { testkit.Must(p, n.Close()) })
}

func (p *plant) note(action string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.actions = append(p.actions, action)
}

// takeActions returns what the tools have done since the last time.
func (p *plant) takeActions() (actions []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	actions, p.actions = p.actions, nil
	return actions
}

// after lets the time of a bubble pass, and checks what the tools have done meanwhile, in any order.
func (p *plant) after(d time.Duration, want ...string) {
	p.Helper()
	<-time.After(d)
	synctest.Wait()

	got := p.takeActions()
	slices.Sort(got)
	if !slices.Equal(got, want) {
		p.Errorf("got %q, want %q", got, want)
	}
}

// send stores an input as another process does, which works while the node stops.
func (p *plant) send(run, typ, data string) {
	p.Helper()
	agent, _, _ := strings.Cut(run, "-")
	_, err := executor.Submit(p.Context(), p.node.Store(),
		executor.Input{Tenant: "default", Agent: agent, Run: run, Type: typ, Data: []byte(data)})
	testkit.Must(p, err)
}

func (p *plant) hold(run, value, duration string) {
	p.Helper()
	p.send(run, "hold", `{"value":"`+value+`","duration":"`+duration+`"}`)
}

// messages returns the payloads of the valve's commands that have a state.
func (p *plant) messages(state string) string {
	p.Helper()
	list, err := sqlite.Column[string](p.Context(), p.node.Store(), "list messages", `SELECT CAST(o.data AS TEXT)
		FROM outbox o JOIN record_state s USING (id) WHERE s.kind = 'message' AND s.state LIKE ? ORDER BY o.id`, state)
	testkit.Must(p, err)
	return strings.Join(list, " ")
}

// finish ends the payment, and waits for the node to stop.
func (p *plant) finish() {
	close(p.paid)
	testkit.Receive(p, "the end of Run", p.stopped)
}

func (p *plant) restart() {
	testkit.Must(p, p.node.Close())
	p.start(node.Options{})
}

func TestHoldsEndButNothingStartsWhileTheNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startVirtualPlant(t, 0)
		p.hold("pump-1", "ON", "10s")
		p.send("order-1", "start", `"1"`)
		p.after(time.Second, "1 ON", "pay 1")

		p.stop()
		p.after(time.Second)
		p.hold("pump-1", "ON", "1h") // neither extends the first hold nor delays its end
		p.hold("pump-2", "ON", "1h")
		p.send("pump-2", "release", "{}") // must not overtake its hold
		p.send("order-2", "start", `"2"`)
		p.after(7 * time.Second)
		p.after(2*time.Second, "1 OFF")
		p.after(2 * time.Minute)
		if run, err := query.Show(t.Context(), p.node.Store(), "default", "order-2"); err != nil || run.Step != 0 {
			t.Errorf("the new order has taken %d steps: %v", run.Step, err)
		}
		p.finish()
		p.after(time.Minute)

		// The paid order gets its whole hold, although the node was down for longer than that.
		p.restart()
		<-time.After(time.Second)
		synctest.Wait()
		last := map[string]string{}
		for _, action := range p.takeActions() {
			subject, value, _ := strings.Cut(action, " ")
			last[subject] = value
		}
		if got := fmt.Sprint(last); got != "map[1:ON 2:OFF 3:ON pay:2]" {
			t.Errorf("after the restart: %s", got)
		}
	})
}

func TestPostponedHoldDoesNotDelayTheEndOfTheCurrentOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startVirtualPlant(t, 0)
		p.hold("pump-1", "ON", "3s")
		p.send("order-1", "start", `"1"`)
		p.after(time.Second, "1 ON", "pay 1")

		p.stop()
		p.after(900 * time.Millisecond)
		p.hold("pump-1", "ON", "1h") // is due again every second, so also just before the first hold ends
		p.after(time.Second)
		p.after(400*time.Millisecond, "1 OFF") // the command waits for a poll of 200 ms
		p.finish()
	})
}

func TestOnlyCommandsForRestGetTheirTurnWhileTheNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startVirtualPlant(t, 1)
		p.hold("pump-1", "ON", "10s")
		p.hold("pump-3", "ON", "10s")
		p.after(time.Second, "1 ON", "3 ON")
		p.send("order-1", "start", `"1"`)
		p.after(time.Second, "pay 1")
		p.hold("pump-2", "ON", "1h")
		p.after(time.Second)

		p.stop()
		p.after(20 * time.Second)
		p.finish()
		p.after(0, "1 OFF", "3 OFF")
	})
}

// The valve's commands go through a broker, so this test takes real time.
func TestOnlyRestReachesTheBrokerWhileTheNodeStops(t *testing.T) {
	p := newPlant(t, 0)
	valves := durable.NewDevices("valve", []string{"1"},
		durable.DeviceOptions[string]{Command: "valve/{}/set", Report: "valve/{}", Rest: new("CLOSE"), Retry: time.Hour})
	p.app = append(p.app, valves, durable.NewWorkflow("water", func(w *durable.Workflow, _ struct{}) (struct{}, error) {
		valves.Hold(w, "1", "OPEN", time.Hour)
		return struct{}{}, nil
	}))
	awaitCommand := func(value string) {
		t.Helper()
		testkit.Eventually(t, value, func() bool { return strings.HasSuffix(p.messages("shipped"), value) })
	}

	p.start(node.Options{Dev: &node.Dev{BrokerAddr: "127.0.0.1:0"}})
	p.send("water-1", "start", "{}")
	awaitCommand("OPEN")
	p.send("valve-1", "hold", `{"value":"CLOSE","duration":"1h","lock":true}`)
	awaitCommand("CLOSE")
	p.send("order-1", "start", `"1"`)
	testkit.Eventually(t, "the payment", func() bool { return slices.Contains(p.takeActions(), "pay 1") })

	p.stop()
	testkit.Eventually(t, "the stop", func() bool { return p.log.Count("waiting for a call to finish") > 0 })
	before := p.messages("%")
	p.send("valve-1", "release", "{}") // ends the lock, so the hold applies again
	testkit.Eventually(t, "the release", func() bool {
		run, err := query.Show(t.Context(), p.node.Store(), "default", "valve-1")
		return err == nil && strings.Contains(string(run.State), `"wanted":"OPEN"`)
	})
	_, err := admin.Cancel(t.Context(), p.node.Store(), "default", "valve-1", "")
	testkit.Must(t, err)

	testkit.Eventually(t, "a further command", func() bool { return p.messages("shipped") != before })
	if got := strings.TrimPrefix(p.messages("%"), before); got != " CLOSE" {
		t.Errorf("commands during the stop: %q", got)
	}
	p.finish()
}
