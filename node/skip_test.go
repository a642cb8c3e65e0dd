package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/host"
	"postrider/internal/record/ingress"
	"postrider/internal/test/testkit"
)

func TestLatestAppliesAtEitherBroker(t *testing.T) {
	t.Parallel()
	for _, withDeviceBroker := range []bool{false, true} {
		uplink := newSite(t)
		sensors, o := uplink, echoOptions(t)
		if withDeviceBroker {
			sensors = newSite(t)
			o.DeviceBroker = sensors.broker()
		}

		steps, proceed := make(chan string, 9), make(chan struct{})
		o.Broker, o.Skip.Latest = uplink.broker(), []string{"#"}
		o.Messaging.Subscriptions = []Subscription{{Filter: "s/+", Agent: "a", Run: "r"}}
		o.Messaging.Retained = map[string]bool{"s/+": true}
		o.Agents["a"] = agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			steps <- string(s.Input.Data)
			select {
			case <-proceed:
			case <-ctx.Done():
			}
			return agent.Effects{}, nil
		})

		sensors.publish("s/1", true, "1") // retained, so its step shows that the node has subscribed
		n := open(t, newPath(t), o)
		start(t, n.Run)
		testkit.Receive(t, "the first step", steps)

		sensors.publish("s/1", false, "2")
		sensors.publish("s/1", false, "3")
		testkit.Eventually(t, "the last reading is stored", func() bool {
			_, err := query.ReadInput(t.Context(), n.Store(), 3)
			return err == nil
		})
		close(proceed)
		if got := testkit.Receive(t, "the second step", steps); got != `{"topic":"s/1","json":3,"retained":false}` {
			t.Errorf("device broker %t: the second step got %s", withDeviceBroker, got)
		}
	}
}

func TestInvalidSkip(t *testing.T) {
	t.Parallel()
	for _, skip := range []Skip{
		{MaxAge: map[string]time.Duration{"a/#/b": time.Second}},
		{MaxAge: map[string]time.Duration{"a": 30}},
		{Latest: []string{""}},
	} {
		o := echoOptions(t)
		o.Skip = skip
		_, err := Open(t.Context(), newPath(t), o)
		if _, ok := errors.AsType[*OptionError](err); !ok {
			t.Errorf("%v: %v", skip, err)
		}
	}
}

func TestOnlyTheOptionsOfTheFirstMatchingHandlerApply(t *testing.T) {
	t.Parallel()
	bell, rest := ingress.Rule{Filter: "home/bell", Agent: "a", Run: "r"}, ingress.Rule{Filter: "home/#", Agent: "a", Run: "r"}
	o := Options{apps: host.Apps{
		Rules:    []ingress.Rule{bell, rest},
		Retained: map[ingress.Rule]ingress.Retained{bell: ingress.RetainedIf(false), rest: ingress.RetainedIf(true)},
		Skips:    []ingress.Skip{{Filter: "home/#", Agent: "a", Latest: true}},
	}}.withDefaults()
	o.Messaging.Subscriptions = []Subscription{Subscription(bell), Subscription(rest)}

	for topic, want := range map[string]bool{"home/bell": false, "home/window": true} {
		latest, state := o.skips()[0].Matches("a", topic), o.ingress("n").Decode(topic, []byte("1"), false)[0].State
		if latest != want || state != want {
			t.Errorf("%s: latest %t and state %t, want %t", topic, latest, state, want)
		}
	}
}
