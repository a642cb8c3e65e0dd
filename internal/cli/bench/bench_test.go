package bench

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/mqtttest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func options(t *testing.T) Options {
	o := Options{Dir: t.TempDir(), Duration: time.Millisecond, Topics: record.Topics{Root: "plant"},
		Log: slog.New(slog.DiscardHandler), Progress: func(string, int, int) {}}
	t.Cleanup(func() {
		if left, err := os.ReadDir(o.Dir); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v, %v", left, err)
		}
	})
	return o
}

// On a shared broker, the benchmark does not publish on the topics of nodes and folds, disconnect other clients or leave a session.
func TestBenchDoesNotDisturbOtherClients(t *testing.T) {
	t.Parallel()
	broker, err := devbroker.Start("", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close()
	proxy, o, names := mqtttest.NewProxy(t, broker.Addr()), options(t), make(chan string, 1)
	proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if !strings.HasPrefix(p.Topic(), "plant/bench-") || p.Retain() {
			t.Errorf("published on %s, retained: %t", p.Topic(), p.Retain())
		}
		select {
		case names <- strings.Split(p.Topic(), "/")[1]:
		default:
		}
		return mqtttest.Pass
	})
	o.Broker = mqtt.Options{Broker: proxy.URL(), ClientID: "line-1"}
	node, err := mqtt.Dial(t.Context(), o.Broker)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	r, err := Run(t.Context(), o)
	if err != nil || node.Err() != nil || len(r.Fsync) == 0 || min(r.OneRun, r.PureRun, r.ManyRuns, r.Drain) <= 0 || len(r.Latency) < 2 {
		t.Fatalf("%+v, %v; the node: %v", r, err, node.Err())
	}
	o.Broker.ClientID += "-" + <-names + "-fold"
	again, err := mqtt.Subscribe(t.Context(), o.Broker, mqtt.Subscription{Filters: []string{"x"}})
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if again.SessionPresent() {
		t.Error("the fold's session was left on the broker")
	}
}

func TestBenchCanBeStoppedAtEachMeasurement(t *testing.T) {
	t.Parallel()
	for at := range 6 {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o := options(t)
		o.Progress = func(_ string, done, _ int) {
			if done == at {
				cancel()
			}
		}
		if _, err := Run(ctx, o); !errors.Is(err, context.Canceled) {
			t.Errorf("stopped at %d: %v", at, err)
		}
	}
}
