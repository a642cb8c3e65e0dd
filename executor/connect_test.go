package executor

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/record/ingress"
)

// subscribe stores the report of a relay that has just made a connection.
func (n *node) subscribe() {
	n.Exec("REPLACE INTO setup (process, holder, report) VALUES ('relay', '', ?)",
		fmt.Appendf(nil, `{"brokers": [{"receiving": true, "subscribed_us": %d}]}`, time.Now().UnixMicro()))
}

// mustHaveConnects lets a second pass, and checks the runs of all connect inputs. A question mark means pending.
func (n *node) mustHaveConnects(want string) {
	n.T.Helper()
	advance(time.Second)
	got := n.Value(`SELECT group_concat(run_name || iif(consumed_step IS NULL, '?', ''), ' ' ORDER BY run_name, id)
		FROM inbox WHERE type = 'mqtt.connected' AND source = 'connect'`)
	if got != want {
		n.T.Fatalf("the connect inputs are %q, want %q", got, want)
	}
}

func TestConnectInputs(t *testing.T) {
	t.Parallel()
	one := []ingress.Connect{{Agent: "a", Run: "r"}}

	runInBubble(t, "the start waits for the first connection", func(t *testing.T) {
		o := Options{Connects: one, ConnectWait: 2500 * time.Millisecond}
		n := newNode(t, singleAgent(scripted), o)
		stop := n.start(t)
		n.mustHaveConnects("")
		n.subscribe()
		n.mustHaveConnects("r")
		n.mustHaveConnects("r")

		stop()
		n.restart(t, singleAgent(scripted), o)
		n.start(t)
		advance(time.Second)
		n.mustHaveConnects("r") // the report is stale
		n.mustHaveConnects("r r")
	})

	runInBubble(t, "a slow start does not use up the wait", func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), Options{Connects: one, ConnectWait: 2500 * time.Millisecond})
		advance(time.Minute)
		n.start(t)
		n.mustHaveConnects("")
		n.subscribe()
		n.mustHaveConnects("r")
	})

	runInBubble(t, "a connection during the step", func(t *testing.T) {
		finish := make(chan struct{})
		n := newNode(t, singleAgent(func(ctx context.Context, _ agent.Step) (agent.Effects, error) {
			select {
			case <-finish:
			case <-ctx.Done():
			}
			return agent.Effects{}, nil
		}), Options{Connects: one})
		n.start(t)
		for range 3 {
			n.mustHaveConnects("r?")
			n.subscribe()
		}
		n.mustHaveConnects("r?")
		close(finish)
		n.mustHaveConnects("r r")
	})

	runInBubble(t, "all open runs", func(t *testing.T) {
		o := Options{Connects: append(one, ingress.Connect{Agent: "a", Run: "*"})}
		n := newNode(t, singleAgent(scripted), o)
		n.Send("a", "done", "1", finish)
		n.Send("a", "idle", "1", "{}")
		n.Send("a", "paused", "1", `{"pause": "wait"}`)
		n.settle()
		stop := n.start(t)
		n.mustHaveConnects("idle paused? r")
		n.subscribe()
		n.mustHaveConnects("idle idle paused? r r")
		n.Rewind("idle", 1)
		n.mustHaveConnects("idle idle paused? r r")

		stop()
		n.restart(t, singleAgent(scripted), o)
		n.start(t)
		n.mustHaveConnects("idle idle idle paused? r r r")
	})

	runInBubble(t, "while inputs are refused", func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), Options{Connects: one, Limits: Limits{MaxBacklog: 1}})
		n.Send("a", "other", "1", "{}")
		n.start(t)
		n.mustHaveConnects("")
		(&pipeline{node: n}).ship()
		n.mustHaveConnects("r")
	})

	runInBubble(t, "several batches", func(t *testing.T) {
		n := newNode(t, singleAgent(adder), Options{Connects: []ingress.Connect{{Agent: "a", Run: "*"}}})
		n.SendMany(70, 70)
		n.start(t)
		synctest.Wait()
		n.WantValue("SELECT count(*) FROM inbox WHERE source = 'connect'", "70")
	})
}
