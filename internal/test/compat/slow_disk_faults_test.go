//go:build faults && linux

package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
)

// BenchmarkReportSlowDisk compares the steps per second of one run with and without --pure, from the sensor's first publish
// until the fold has stored every event.
//
// The fold's disk is not slowed. strace adds some tens of microseconds to every system call of a child process that has
// never synced, such as the agent, which weighs more on the faster node. The benchmark fails unless strace reports
// delayed calls, the mean commit takes at least 10 ms, and the fold has each reading once and in order.
func BenchmarkReportSlowDisk(b *testing.B) {
	for _, name := range []string{"steps", "watchdog"} {
		b.Run(name, func(b *testing.B) {
			o := stationOptions{slowDisk: true, watchdog: name == "watchdog"}
			plain := startStation(b, current(b, b.TempDir()), o)
			o.flags = "--pure sensor"
			pure := startStation(b, current(b, b.TempDir()), o)

			benchtest.Compare(b, 5, "steps/s", pure.rounds(), plain.rounds())

			for _, s := range []*station{pure, plain} {
				s.expectSlowDisk()
				s.expect("runs show -o json "+sensorRun, fmt.Sprintf(`"state":{"n":%d}`, len(s.sent)))
				if o.watchdog {
					s.expectWatchdog()
				}
			}
		})
	}
}

// rounds returns a measurement that takes about five seconds at any rate, because the previous rate decides its number of
// readings. Two shorter rounds come first, and are not reported.
func (s *station) rounds() func() float64 {
	rate := s.rate(100)
	rate = s.rate(int(rate) + 1)
	return func() float64 {
		rate = s.rate(int(5*rate) + 1)
		return rate
	}
}

// rate sends readings as fast as the broker accepts them, and returns how many per second reach the fold.
func (s *station) rate(readings int) float64 {
	begin := time.Now()
	s.send(readings)
	return float64(readings) / s.awaitEvents().Sub(begin).Seconds()
}

// expectWatchdog checks that each step has set a timer, and that the next step has cancelled it.
func (s *station) expectWatchdog() {
	got := s.value(`SELECT concat_ws(' ', count(*), sum(cancelled_step = created_step + 1),
		group_concat(created_step) FILTER (WHERE cancelled_step IS NULL AND outcome IS NULL)) FROM inbox WHERE type = 'silent'`)
	if want := fmt.Sprint(len(s.sent), len(s.sent)-1, len(s.sent)); got != want {
		s.t.Fatalf("the timers that were set, those that were cancelled, and the step of the pending one are %s, want %s", got, want)
	}
}

// BenchmarkReportButton measures the time from button to lamp on a slow disk. The case "busy" compares the time while the
// sensor's run works through a backlog with the time on the idle node.
func BenchmarkReportButton(b *testing.B) {
	l := startLamp(b)

	b.Run("idle", func(b *testing.B) { b.ReportMetric(benchtest.Median(benchtest.Alternate(9, l.latency)[0]), "ms") })
	b.Run("busy", func(b *testing.B) { benchtest.Compare(b, 5, "ms", l.busyLatency(6000), l.latency) })

	l.expectSlowDisk()
	l.node.stop() // ships the last batch
	l.awaitEvents()
	testkit.Eventually(b, "one event for each press", func() bool {
		return len(l.folded.Column(`SELECT id FROM record WHERE type = 'pressed'`)) == l.presses
	})
}

// lamp is a station with a second run, which answers a button with a message for a lamp. The devices use the node's only
// broker.
type lamp struct {
	*station
	messages *mqtt.Subscriber
	presses  int
}

func startLamp(b *testing.B) *lamp {
	bin := current(b, b.TempDir())
	flags := "--pure lamp --pure sensor --batch 5m --subscribe home/button=lamp/hall" + agentFlag(bin, "lamp", "lamp.py pid")
	l := &lamp{station: startStation(b, bin, stationOptions{slowDisk: true, flags: flags})}

	var err error
	l.messages, err = mqtt.Subscribe(b.Context(), mqtt.Options{Broker: l.broker, ClientID: "lamp"},
		mqtt.Subscription{Filters: []string{"home/lamp"}})
	must(b, err)
	b.Cleanup(l.messages.Close)

	l.press() // starts the agent
	return l
}

// press returns the time from publishing a press to receiving the lamp's message.
func (l *lamp) press() time.Duration {
	l.presses++
	button := fmt.Sprintf(`{"press":%d}`, l.presses)

	begin := time.Now()
	l.device.Publish("home/button", false, []byte(button))
	m := testkit.Receive(l.t, "the lamp's message", l.messages.C())
	took := time.Since(begin)

	m.Ack()
	if got := strings.ReplaceAll(string(m.Payload), " ", ""); !strings.Contains(got, button) {
		l.t.Fatalf("the lamp got %s for %s", got, button)
	}
	return took
}

// latency returns the median of 21 presses, in milliseconds.
func (l *lamp) latency() float64 {
	var times []time.Duration
	for range 21 {
		<-time.After(53 * time.Millisecond)
		times = append(times, l.press())
	}
	slices.Sort(times)
	return times[len(times)/2].Seconds() * 1e3
}

// busyLatency returns a measurement of latency while the sensor's run works through a backlog. The presses start when the
// node has stored the readings, because they would otherwise wait behind them at the broker. If the backlog ends before the
// last press, the round is repeated with twice as many readings.
func (l *lamp) busyLatency(backlog int) func() float64 {
	return func() float64 {
		for ; backlog < 200_000; backlog *= 2 {
			l.send(backlog)
			l.awaitStored()

			median := l.latency()
			if l.steps() < len(l.sent) {
				l.awaitStep(sensorRun, len(l.sent)) // leaves the node idle
				return median
			}
		}
		l.t.Fatal("no backlog outlasts the presses")
		return 0
	}
}
