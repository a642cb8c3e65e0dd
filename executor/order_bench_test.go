package executor

import (
	"context"
	"fmt"
	"testing"
	"time"

	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// BenchmarkCommandOrder reports each phase's time per command with a backlog of 100,000, relative to one of 5,000.
func BenchmarkCommandOrder(b *testing.B) {
	for b.Loop() {
		small, large := orderCosts(b, 5_000), orderCosts(b, 100_000)
		for phase := range small {
			b.ReportMetric(large[phase]/small[phase], phase+"-ratio")
		}
	}
}

// orderCosts sends n commands of one stream, of which the first arrives last. It returns the seconds per command.
func orderCosts(b *testing.B, n int) map[string]float64 {
	ctx := b.Context()
	from, to := testkit.NewStore(b, sqlite.Options{}), testkit.NewStore(b, sqlite.Options{})
	receiver := New(to, "n1", singleAgent(adder), Options{})
	testkit.Must(b, receiver.Register(ctx))

	costs := map[string]float64{}
	measure := func(phase string, do func() error) {
		start := time.Now()
		testkit.Must(b, do())
		costs[phase] += time.Since(start).Seconds() / float64(n)
	}
	for i := 0; i < n; i += 500 {
		measure("commit", func() error { return from.Write(ctx, appendCommands(i, 500)) })
	}

	box, decoder := outbox.New(from, "n1"), ingress.Ingress{Node: "n2"}
	var cursor outbox.Cursor
	var first []ingress.Inbound
	for sent := 0; sent < n; {
		var items []outbox.Item
		measure("send", func() (err error) { items, err = box.Drain(ctx, "", &cursor, 256); return err })

		var in []ingress.Inbound
		for _, it := range items {
			in = append(in, decoder.Decode(decoder.Topics.Of(&it.Record), it.AppendCloudEvent(nil), false)...)
		}
		sent += len(in)
		if first == nil {
			first, in = in[:1], in[1:]
		}
		measure("wait", func() error { _, err := Receive(ctx, to, in); return err })
	}

	measure("release", func() error {
		_, err := Receive(ctx, to, first)
		for more := true; more && err == nil; {
			more, err = receiver.router.RouteBatch(ctx)
		}
		return err
	})

	var released int
	err := to.Get(ctx, "SELECT count(*) FROM waiting_command WHERE outcome = 'stored'", nil, &released)
	if err != nil || released != n-1 {
		b.Fatalf("released %d of %d commands: %v", released, n-1, err)
	}
	return costs
}

func appendCommands(firstID, n int) sqlite.Unit {
	return func(ctx context.Context, tx *sqlite.Tx) error {
		records := make([]record.Record, n)
		for i := range records {
			a := inbox.Arrival{Agent: "a", Run: "v", ID: fmt.Sprint(firstID + i), Type: "t", Data: []byte("1")}
			records[i] = inbox.CommandRecord(a, "n2", tx.NowUS, 0)
		}

		head, err := runstate.NodeHead(ctx, tx, "d")
		if err != nil {
			return err
		}
		_, err = history.Append(ctx, tx, head, 0, records)
		return err
	}
}
