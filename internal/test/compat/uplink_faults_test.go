//go:build faults && linux

package compat

import (
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"
)

// BenchmarkReportUplinkDrain compares the time and the MQTT bytes in which nodes with and without --batch ship a backlog
// over 64 kbit/s with a round trip of 600 ms. Both run at the same time, each on its own link.
func BenchmarkReportUplinkDrain(b *testing.B) {
	const readings = 3000
	batched := startStation(b, current(b, b.TempDir()), stationOptions{metered: true, flags: "--batch 5m"})
	plain := startStation(b, current(b, b.TempDir()), stationOptions{metered: true})
	all := []*station{batched, plain}

	for _, s := range all {
		s.storeBacklog(readings)
		s.uplink.Throttle(8000)
		s.uplink.ThrottleDown(8000)
		s.uplink.Delay(300 * time.Millisecond)
		s.uplink.take()
	}

	begin := time.Now()
	for _, s := range all {
		s.node = s.background(s.serve() + " --listen off")
	}

	var seconds, bytes [2]float64
	for i, s := range all {
		seconds[i] = s.awaitEvents().Sub(begin).Seconds()
		s.awaitShipped()
		bytes[i] = s.takeTraffic(readings, s == batched)
	}

	b.Run("time", func(b *testing.B) { reportRatio(b, "s", seconds[0], seconds[1]) })
	b.Run("bytes", func(b *testing.B) { reportRatio(b, "bytes", bytes[0], bytes[1]) })
}

// storeBacklog leaves the node stopped, with the events of that many readings pending. A node without a relay has no
// subscriptions, so the readings come over HTTP. Each has its own commit, because equal timestamps would compress better.
func (s *station) storeBacklog(readings int) {
	s.awaitShipped()
	s.node.stop()

	offline := s.start("serve --no-relay" + s.sensorFlag())
	defer offline.stop()
	for range readings {
		res, text := offline.request("POST /v1/tenants/default/agents/sensor/runs/"+sensorRun+"/inputs", `{"json":`+s.read()+`}`)
		if res.StatusCode != http.StatusAccepted {
			s.t.Fatalf("%s: %s", res.Status, text)
		}
	}
	s.awaitStep(sensorRun, len(s.sent))
}

// BenchmarkReportUplinkLive compares all MQTT traffic of a node with --batch 5m, which gets a reading every 10 s, with that of
// a node without it. Both run at the same time, and mostly wait.
func BenchmarkReportUplinkLive(b *testing.B) {
	// A fold sends more requests during the first 135 s. The window after that is one batch period, with the first full batch
	// near its middle, so it also has the control messages that follow the batch.
	const interval, settling, measured = 10 * time.Second, 15, 30
	plain := startStation(b, current(b, b.TempDir()), stationOptions{metered: true})
	batched := startStation(b, current(b, b.TempDir()), stationOptions{metered: true, flags: "--batch 5m"})
	all := []*station{batched, plain}

	tick := time.NewTicker(interval / 2)
	defer tick.Stop()
	<-tick.C
	sense := func(readings int) { // starts and ends halfway between two readings
		for range readings {
			<-tick.C
			batched.send(1)
			plain.send(1)
			<-tick.C
		}
	}

	var before [2]int
	sense(settling)
	for i, s := range all {
		s.uplink.take()
		before[i], _ = s.foldedSteps()
	}

	var bytes [2]float64
	sense(measured)
	for i, s := range all {
		bytes[i] = s.takeTraffic(measured, s == batched)

		// A batch period is a whole number of readings only to within one.
		if after, _ := s.foldedSteps(); after-before[i] < measured-1 || after-before[i] > measured+1 {
			b.Fatalf("the node with the flags %q shipped %d events for %d readings", s.options.flags, after-before[i], measured)
		}
	}

	for _, s := range all {
		s.node.stop() // ships the last batch
		s.awaitEvents()
	}
	reportRatio(b, "bytes", bytes[0], bytes[1])
}

// takeTraffic returns the bytes per reading since the meter was last read, and optionally logs what they consist of.
func (s *station) takeTraffic(readings float64, log bool) float64 {
	total, kinds := s.uplink.take()
	if log {
		// The largest come first, because go test prints only ten lines without -v.
		for _, kind := range slices.SortedFunc(maps.Keys(kinds), func(x, y string) int { return kinds[y] - kinds[x] }) {
			s.t.Logf("%6.1f bytes per reading: %s", float64(kinds[kind])/readings, kind)
		}
	}
	return total / readings
}
