//go:build faults

package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/pgtest"
	"postrider/internal/test/testkit"
)

// BenchmarkReportSinkMemory measures the peak memory of the binary while it folds events and writes them to PostgreSQL.
// PostgreSQL is down for the first third of the events, so the sink catches up at full speed while the fold is busy too.
func BenchmarkReportSinkMemory(b *testing.B) {
	if !pgtest.Installed() {
		b.Skip("PostgreSQL is not installed")
	}
	bin := binary(b)
	b.Run("small", func(b *testing.B) { foldAndWrite(b, bin, 510_000, 10_000, 300) })
	b.Run("large", func(b *testing.B) { foldAndWrite(b, bin, 900, 10, 256<<10) }) // a node's default limit
	b.Run("largest", func(b *testing.B) { foldAndWrite(b, bin, 30, 2, ingress.MaxInput) })
}

// publishEvents publishes the events numbered from first up to end, round robin over runs, with size bytes of data each.
func publishEvents(b *testing.B, broker string, first, end, runs, size int) {
	c, err := mqtt.Dial(b.Context(), mqtt.Options{Broker: broker, ClientID: "bench"})
	benchtest.Must(b, err)
	defer c.Close()
	r := record.Record{Node: "n", Gen: 1, Epoch: 1, Kind: record.Event, Type: "counted", Data: []byte(`"` + strings.Repeat("x", size-2) + `"`)}
	var inFlight []mqtt.Delivery
	for i := first; i < end; i++ {
		r.Key = record.BranchKey{Tenant: "default", Run: fmt.Sprint("run-", i%runs), Branch: fmt.Sprintf("01%024d", i%runs)}
		r.PrevLSN, r.LSN, r.Occurred = int64(i/runs), int64(i/runs+1), int64(i)
		inFlight = append(inFlight, c.Publish(record.Topics{}.Of(&r), false, r.AppendCloudEvent(nil)))
		if len(inFlight)*size >= 64<<10 || i == end-1 {
			for _, d := range inFlight {
				testkit.Receive(b, "a PUBACK", d.Done())
				benchtest.Must(b, d.Error())
			}
			inFlight = nil
		}
	}
}

func foldAndWrite(b *testing.B, bin string, events, runs, size int) {
	pg, addr, broker := pgtest.Start(b), mqtttest.Port(b), benchtest.Mosquitto(b, "max_queued_messages 0", "max_inflight_messages 1024")
	db := pg.CreateDatabase(b)
	pg.Stop(b)
	fold := benchtest.Start(b, bin, "fold", "--broker", broker, "--db", filepath.Join(b.TempDir(), "fold.db"), "--listen", addr, "--postgres", db.URL)
	await := func(metric string, least int) {
		ctx, cancel := context.WithTimeout(b.Context(), 3*time.Minute)
		defer cancel()
		for value := 0.0; value < float64(least); {
			_, body, _ := testkit.Fetch(ctx, "http://"+addr+"/metrics")
			_, rest, _ := strings.Cut(string(body), "\n"+metric+" ")
			if fmt.Sscan(rest, &value); !retry.Sleep(ctx, 200*time.Millisecond) {
				b.Fatalf("%s is %v, want %d", metric, value, least)
			}
		}
	}
	await("postrider_fold_connected", 1)
	publishEvents(b, broker, 0, events/3, runs, size)
	await("postrider_fold_records_total", events/3)
	b.ReportMetric(peak(b, fold), "before-sink-MiB")
	pg.Restart(b)
	await("postrider_postgres_up", 1)
	publishEvents(b, broker, events/3, events, runs, size)
	await("postrider_postgres_inserted_rows_total", events)
	b.ReportMetric(peak(b, fold), "MiB")
}
