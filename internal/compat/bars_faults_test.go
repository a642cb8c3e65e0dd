//go:build faults

package compat

import (
	"strings"
	"testing"
	"time"

	"postrider/internal/benchtest"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/relay"
)

// BenchmarkBarReleasedFold compares the fold with that of the release. The events of 1,000 runs are queued in the fold's
// persistent Mosquitto session beforehand. The time counts from the first stored event, because start-up is not measured.
func BenchmarkBarReleasedFold(b *testing.B) {
	const runs, records = 1000, 100_000 + 1000
	n := benchtest.Backlog(b, runs, records-runs, sqlite.Options{})
	rate := func(version func(testing.TB, string) binary) func() float64 {
		return func() float64 {
			bin, broker := version(b, b.TempDir()), benchtest.Mosquitto(b, "max_queued_messages 0", "max_inflight_messages 1024")
			first := bin.start("fold --broker " + broker)
			first.await("all subscriptions", func() bool { _, text := first.request("GET /readyz", ""); return !strings.Contains(text, "degraded") })
			first.stop()
			benchtest.ResetShipped(b, n)
			_, err := n.Drain(b.Context(), n.Relay(mqtt.Options{Broker: broker, ClientID: "relay"}, record.Topics{}, relay.Options{}), time.Minute)
			must(b, err)

			db := bin.open(foldDB)
			defer db.Close()
			defer bin.background("fold --listen off --broker " + broker).stop()
			stored := func(atLeast int) (count int, at time.Time) {
				testkit.EventuallyEvery(b, 5*time.Millisecond, "the events to be stored", func() bool {
					must(b, db.QueryRow("SELECT coalesce(max(id), 0) FROM record").Scan(&count))
					return count >= atLeast
				})
				return count, time.Now()
			}
			early, begin := stored(1)
			_, end := stored(records)
			return float64(records-early) / end.Sub(begin).Seconds()
		}
	}
	benchtest.Compare(b, 5, "records/s", rate(current), rate(release))
}
