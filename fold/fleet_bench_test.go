package fold

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// BenchmarkFleetOverhead measures what a fold spends on idle nodes of one tenant: its memory, and the time and the sync requests
// of a minute with a full round. Every node receives all of these requests. docs/operating/scaling.md uses the results.
func BenchmarkFleetOverhead(b *testing.B) {
	for _, nodes := range []int{100, 1000} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			ctx, f, sent := b.Context(), openNew(b, Options{}), 0
			must := func(err error) {
				if err != nil {
					b.Fatal(err)
				}
			}
			before := heapInUse()
			s, err := NewSubscriber(f, SubscriberOptions{})
			must(err)
			publish := func(topic string, payload []byte) error { sent += len(topic) + len(payload); return nil }
			r := newRequester(s, publish)
			must(s.monitor.connected(ctx))
			for _, batch := range chunk(idleFleet(nodes), maxBatch) {
				result, err := f.Apply(ctx, batch)
				must(err)
				s.monitor.observe(batch, result)
				s.recorder.observe(batch, 0)
				for _, a := range batch {
					if a.control.birth != nil {
						s.presence.update(a.control.birth)
					}
				}
			}
			minute := func() {
				s.presence.connects.Add(1) // as if a node had connected, which makes the round full
				for range repeatInterval {
					must(s.monitor.tick(ctx, publish))
				}
				must(r.heads.queueRound(ctx))
				must(r.heads.sendQueued(ctx))
			}
			minute()
			sent = 0
			begin := time.Now()
			for b.Loop() {
				minute()
			}
			b.ReportMetric(time.Since(begin).Seconds()/float64(b.N), "s/minute")
			b.ReportMetric(float64(sent)/1000/float64(b.N), "kB/minute")
			b.ReportMetric((heapInUse()-before)/(1<<20), "MiB")
			runtime.KeepAlive(r)
		})
	}
}

// idleFleet returns the birth of each node, one run, and its heads for every partition.
func idleFleet(nodes int) (list []Arrived) {
	for i := range nodes {
		name := fmt.Sprintf("edge-%05d", i)
		id := record.DatabaseID(name)
		list = append(list, birthMessage(control.Birth{Node: name, DB: id, Epoch: 1767225600, ShipSeq: 100_000, Online: true, Tenants: []string{"acme"}}))
		for part := range record.Partitions {
			heads := &control.Heads{Node: name, DB: id, Epoch: 1767225600, Seq: 100_000}
			if part == record.Partition("acme", "r1") {
				heads.Runs = []control.Head{{Run: "r1", Branch: fmt.Sprintf("%026d", i), Gen: 1, Epoch: heads.Epoch}}
			}
			list = append(list, Arrived{control: &controlMessage{topic: record.Topic{Kind: record.HeadsTopic, Tenant: "acme", Part: part}, heads: heads}})
		}
	}
	return list
}

func heapInUse() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}
