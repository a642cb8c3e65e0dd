package relay_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/executor"
	"postrider/internal/cli/bench"
	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/outbox"
	"postrider/relay"
)

const (
	inboundInputs  = 8192 // per round
	inboundClients = 64
)

// BenchmarkInbound compares two ways to store the same inputs. In the first, one sender publishes them over MQTT with a
// window of 1024, timed until the last commit. In the second, 64 goroutines call executor.Submit and each waits for its
// result, which shows the capacity of the database writer alone. The broker, sender and receiver run in one process. The two
// methods alternate on one store, with existing runs. The ratio metric is the median of the per-round ratios.
func BenchmarkInbound(b *testing.B) {
	broker, err := devbroker.Start("127.0.0.1:0", nil)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(broker.Close)
	const benchRounds, benchWindow, benchBranches, dataSize = 5, 1024, 100, 300
	n := benchtest.Backlog(b, benchBranches, 2*benchBranches, sqlite.Options{})
	for i := range inboundClients { // create the runs before timing starts
		if _, err := executor.Submit(b.Context(), n.Store, executor.Input{Tenant: "default", Agent: "a", Run: fmt.Sprint("in-", i), Type: "order", Source: "bench", Data: []byte("null")}); err != nil {
			b.Fatal(err)
		}
	}
	stored := make(chan int, 1024)
	receive := func(ctx context.Context, in []ingress.Inbound) ([]record.Outcome, error) {
		out, err := executor.Receive(ctx, n.Store, in)
		if err == nil {
			stored <- len(in)
		}
		return out, err
	}
	topics := ingress.Ingress{Node: bench.NodeName, Public: []string{"a"}}
	receiver := relay.NewReceiver(n.Box, &topics, mqtt.Options{Broker: broker.URL(), ClientID: "bench-in"}, receive, relay.ReceiverOptions{})
	ctx, cancel := context.WithCancel(b.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- relay.New(outbox.New(n.Store, bench.NodeName), record.Topics{}, func(context.Context) (relay.Conn, error) { return nil, mqtt.ErrUnreachable },
			relay.Options{Receiver: receiver}).Run(ctx)
	}()
	b.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			b.Error(err)
		}
	})
	sender, err := mqtt.Dial(b.Context(), mqtt.Options{Broker: broker.URL(), ClientID: "bench-sender"})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(sender.Close)
	topic := record.Topics{}.AgentInbox("default", "a")
	data := `"` + strings.Repeat("x", dataSize-2) + `"`
	next := 0
	event := func() []byte {
		next++
		return fmt.Appendf(nil, `{"specversion":"1.0","id":"order-%d","source":"/shop","type":"order","torun":"in-%d","data":%s}`, next, next%inboundClients, data)
	}
	for connected := false; !connected; { // messages published before the receiver subscribes are lost
		sender.Publish(topic, false, event())
		select {
		case <-stored:
			connected = true
		case <-time.After(50 * time.Millisecond):
		}
	}
	overMQTT := func() time.Duration {
		payloads := make([][]byte, inboundInputs)
		for i := range payloads {
			payloads[i] = event()
		}
		runtime.GC()
		begin := time.Now()
		var window [benchWindow]mqtt.Delivery
		for i, p := range payloads {
			if d := window[i%benchWindow]; d != nil {
				<-d.Done()
			}
			window[i%benchWindow] = sender.Publish(topic, false, p)
		}
		for left := inboundInputs; left > 0; {
			select {
			case k := <-stored:
				left -= k
			case <-time.After(30 * time.Second):
				b.Fatalf("%d inputs did not arrive", left)
			}
		}
		return time.Since(begin)
	}
	bare := func() time.Duration {
		ids := make([]string, inboundInputs)
		for i := range ids {
			next++
			ids[i] = fmt.Sprint("order-", next)
		}
		runtime.GC()
		begin := time.Now()
		var wg sync.WaitGroup
		for c := range inboundClients {
			wg.Go(func() {
				for i := c; i < inboundInputs; i += inboundClients {
					in := executor.Input{Tenant: "default", Agent: "a", Run: fmt.Sprint("in-", c), ID: ids[i], Type: "order", Data: []byte(data), Source: "bench"}
					if _, err := executor.Submit(b.Context(), n.Store, in); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		return time.Since(begin)
	}
	var ours, bares time.Duration
	var ratios []float64
	b.ReportAllocs()
	for b.Loop() { // one iteration runs all rounds, regardless of -benchtime
		for range benchRounds {
			o, s := overMQTT(), bare()
			ratios = append(ratios, s.Seconds()/o.Seconds())
			ours, bares = ours+o, bares+s
		}
	}
	slices.Sort(ratios)
	count := float64(len(ratios) * inboundInputs)
	b.ReportMetric(count/ours.Seconds(), "inputs/s")
	b.ReportMetric(count/bares.Seconds(), "bare-inputs/s")
	b.ReportMetric(ratios[len(ratios)/2], "ratio")
	b.ReportMetric(0.5, "bar")
}
