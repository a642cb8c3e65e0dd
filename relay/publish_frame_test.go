package relay_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/relay"
)

// withMeter runs a test in a bubble.
func withMeter(t *testing.T, test func(*testing.T, *meter)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newMeter(t)) })
}

func TestReadingsWaitAtMostTheDelay(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.start("sensor")

		var batches int
		m.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
			events := eventsOf(t, p)
			if waited := time.Since(time.UnixMicro(events[0].Recorded)); waited > batchDelay || len(events) != 21 {
				t.Errorf("a message has %d events, of which the first has waited for %s", len(events), waited)
			}
			if perReading := (len(p.Topic) + len(p.Payload)) / len(events); perReading > 80 {
				t.Errorf("a reading takes %d bytes", perReading)
			}
			batches++
			return mqtttest.Ack
		})
		for range 63 { // every 14 s, so that no reading coincides with the end of a wait
			m.sleep(13 * time.Second)
			m.emit(emission{Events: 1}, "sensor")
		}
		m.sleep(batchDelay)

		if pending := m.stats().Pending; pending != 0 || batches != 3 {
			t.Errorf("%d records are pending after %d batches, want none after 3", pending, batches)
		}
		if got := metricValue(t, m.reg, "postrider_relay_batches_total", ""); got != 3 {
			t.Errorf("the metric counts %v batches, want 3", got)
		}
		if got := metricValue(t, m.reg, "postrider_relay_published_total", ""); got != 65 {
			t.Errorf("the metric counts %v published records, want 65", got)
		}
	})
}

func TestQuietRunShipsAtOnce(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.emit(emission{}, "alarms")
		m.sleep(2 * rarePoll) // a step without records does not notify the relay
		m.expect("run.started")
		m.emit(emission{Type: "alarm", Events: 1}, "alarms")
		m.expect("alarm")

		m.emit(emission{Type: "alarm", Events: 1}, "alarms")
		m.expect("")
		m.sleep(batchDelay)
		m.expect("alarm")

		m.emit(emission{Type: "alarm", Events: 70}, "alarms")
		m.expect("64 6")
	})
}

func TestFullBatchLeavesAtOnce(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.start("sensor")

		m.emit(emission{Events: 63}, "sensor")
		m.expect("")
		m.emit(emission{Events: 1}, "sensor")
		m.expect("64")
		m.emit(emission{Events: 140}, "sensor")
		m.expect("64 64")

		m.emit(emission{Type: "picture", Events: 1, Padding: 70_000}, "sensor")
		m.expect("12 picture")
		m.emit(emission{Events: 4, Padding: 20_000}, "sensor")
		m.expect("3")
	})
}

func TestLargeBatchIsSplit(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.start("sensor")
		m.emit(emission{Events: 64, Padding: 300}, "sensor")
		m.expect("32 32")
	})
}

func TestOtherRecordsFlushTheirRun(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.start("sensor", "other")
		m.emit(emission{Events: 5}, "other")

		for want, flush := range map[string]emission{"4 lamp": {Messages: 1}, "4 charge": {Commands: 1}} {
			m.emit(emission{Events: 3}, "sensor")
			m.expect("")
			flush.Events = 1
			m.emit(flush, "sensor")
			m.expect(want)
		}

		m.emit(emission{Events: 3}, "sensor")
		m.emit(emission{Done: true}, "sensor")
		m.expect("3 run.done")
	})
}

// The node's progress, state and heads must follow the batches too.
func TestDeviceMessagesNeitherFlushNorSplitABatch(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		devices := &simBroker{}
		r := m.connectGateway(devices)
		m.emit(emission{Events: 1}, "thermostat")
		m.sleep(70 * time.Second)
		m.take()

		for range 63 {
			m.emit(emission{Events: 1, Messages: 2}, "thermostat")
		}
		m.sleep(2 * time.Minute)
		if sent, switched := m.take(), len(devices.Published()); len(sent) != 0 || switched != 126 {
			t.Fatalf("the devices got %d messages and the uplink %v, want 126 and none", switched, sent)
		}
		if trouble, err := r.Health(); trouble != "" || err != nil {
			t.Errorf("waiting events are reported as %q, %v", trouble, err)
		}

		m.emit(emission{Events: 1, Messages: 2}, "thermostat")
		m.expectEvents("64")

		for range 6 { // a run that only switches devices is quiet
			m.emit(emission{Messages: 1}, "thermostat")
			m.sleep(time.Minute)
		}
		m.emit(emission{Type: "alarm", Events: 1}, "thermostat")
		m.expectEvents("alarm")
	})
}

func TestShutdownFlushesBeforeTheLastHeads(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connectGateway(&simBroker{})
		m.start("sensor")
		m.emit(emission{Events: 5}, "sensor")
		m.sleep(90 * time.Second) // the node announces the first shipment
		m.take()

		m.stop()
		published := m.take()
		if len(published) < 3 || describe(t, published[:1]) != "5" {
			t.Fatalf("got %v, want the batch, heads and the offline state", published)
		}
		offline, err := control.ParseBirth([]byte(published[len(published)-1].Payload))
		if err != nil || offline.Online || len(offline.Last) != 1 || offline.Last[0].LSN != 7 || offline.Hold() != batchDelay {
			t.Errorf("the last message is %+v, %v; want the offline state with event 7", offline, err)
		}
	})
}

func TestCommandOfAWaitingRunPassesOtherBatches(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		runs := runNames(100)
		m.start(runs...)
		m.broker.locked(func() { m.broker.rate, m.broker.roundTrip = meteredLink, meteredRoundTrip })
		m.emit(emission{Events: 30, Padding: 50}, runs[:60]...)
		m.emit(emission{Events: 30, Padding: 50}, runs[60])
		m.emit(emission{Events: 30, Padding: 50}, runs[61:]...)
		m.sleep(batchDelay) // all batches are due
		m.take()

		m.emit(emission{Commands: 1}, runs[60])
		m.sleep(maxAlarmWait)
		if got := describe(t, m.take()); !strings.Contains(got, "30 charge") || m.stats().Pending == 0 {
			t.Errorf("published %q with %d records pending, want the command and a backlog", got, m.stats().Pending)
		}
	})
}

func TestBatchIsShippedOnlyAfterItsPuback(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.start("sensor")

		m.broker.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
		m.emit(emission{Events: 64}, "sensor")
		m.sleep(time.Second)
		if pending := m.stats().Pending; pending != 64 {
			t.Errorf("%d records are pending without a PUBACK, want 64", pending)
		}

		m.broker.OnPublish(nil)
		m.awaitShipped()
		m.expect("64 64")
	})
}

func TestBatchFitsASmallWindow(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.backlog(20, 0, "sensor")
		m.connect(relay.Options{Window: 8})
		m.expect("run.started 8 8 4")
	})
}

func TestReconnectAndShutdownFlush(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		runs := runNames(300)
		m.start(runs...)
		all := strings.TrimSpace(strings.Repeat("2 ", len(runs)))

		m.emit(emission{Events: 2}, runs...)
		m.expect("")
		m.broker.Cut()
		m.awaitShipped()
		m.expect(all)

		m.emit(emission{Events: 2}, runs...)
		m.expect("")
		m.stop()
		m.expect(all)
		if pending := m.stats().Pending; pending != 0 {
			t.Errorf("%d records are pending after the shutdown", pending)
		}
	})
}

func TestShutdownFlushesWhileItMakesProgress(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		runs     int
		response mqtttest.Response
		limit    time.Duration
		complete bool
	}{
		"slow link":      {runs: 50, response: mqtttest.Ack, limit: 3 * time.Second, complete: true},
		"too much":       {runs: 200, response: mqtttest.Ack, limit: 3 * time.Second},
		"hanging broker": {runs: 200, response: mqtttest.Ignore, limit: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, func(t *testing.T, m *meter) {
				m.connect(relay.Options{})
				m.start(runNames(c.runs)...)
				m.emit(emission{Events: 5, Padding: 100}, runNames(c.runs)...)
				m.broker.locked(func() { m.broker.rate = 3 * meteredLink })
				m.refuse(c.response, isBatch)

				began := time.Now()
				m.stop()
				took, pending := time.Since(began), m.stats().Pending
				if took > c.limit+250*time.Millisecond || c.complete != (pending == 0) {
					t.Errorf("the shutdown took %s and left %d records pending", took, pending)
				}

				log := m.log.String()
				reported := strings.Contains(log, fmt.Sprint("pending=", pending))
				if reported == c.complete || c.complete && strings.Contains(log, "WARN") {
					t.Errorf("with %d records pending, the log is:\n%s", pending, log)
				}
				if n := m.log.Count("events wait for their batches"); n != 1 {
					t.Errorf("the start of batching was logged %d times, want once", n)
				}
			})
		})
	}
}

func TestRewindWithholdsWaitingEvents(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.start("sensor")
		m.emit(emission{Events: 2}, "sensor")
		m.emit(emission{Events: 5}, "sensor")

		m.rewind(runKey{"default", "sensor"}, 2)
		m.sleep(2 * rarePoll)
		m.expect("2 branch.opened")
		m.sleep(2 * batchDelay)
		m.expect("")
	})
}

func TestBatchesStayBelowTheBacklogLimit(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.start("a", "b")
		m.write("UPDATE meta SET max_backlog = 100, max_tenant_backlog = 20")

		m.emit(emission{Events: 4}, "a", "b")
		m.expect("")
		m.emit(emission{Events: 1}, "a", "b")
		m.expect("5 5")
	})
}

func TestBacklogDrainsInFullBatchesOnASlowLink(t *testing.T) {
	t.Parallel()
	for name, runs := range map[string][]string{"one run": {"sensor"}, "many runs": runNames(15)} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, func(t *testing.T, m *meter) {
				m.broker.rate, m.broker.roundTrip = meteredLink, meteredRoundTrip
				m.backlog(3000/len(runs), 0, runs...)

				began := time.Now()
				m.connect(relay.Options{})
				for m.stats().Pending > 0 && time.Since(began) < batchDelay {
					m.sleep(time.Second)
				}

				published, bytes := m.take(), 0
				for _, p := range published {
					bytes += len(p.Topic) + len(p.Payload) + 11 // the headers of PUBLISH and PUBACK
				}
				most := len(runs) * (2 + 3000/len(runs)/64)
				if took := time.Since(began); took > 28*time.Second || bytes > 80*3000 || len(published) > most {
					t.Errorf("%d messages with %d bytes took %s, want at most %d, 80 bytes a reading and 28 s",
						len(published), bytes, took, most)
				}
				m.checkComplete(published)
			})
		})
	}
}

func TestAlarmPassesABacklogOfBatches(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ runs, events, padding int }{
		"readings":     {1, 12000, 0},
		"many runs":    {300, 40, 0},
		"large events": {2, 500, 900},
	} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, func(t *testing.T, m *meter) {
				m.broker.rate, m.broker.roundTrip = meteredLink, meteredRoundTrip
				m.backlog(c.events, c.padding, runNames(c.runs)...)
				m.connect(relay.Options{})

				for _, run := range []string{"alarm1", "alarm2", "alarm3", "alarm4"} {
					m.emit(emission{Type: "alarm", Events: 1}, run)
					m.sleep(maxAlarmWait)
					if got := describe(t, m.take()); !strings.Contains(got, "alarm") {
						t.Errorf("%s has not passed the backlog: %s", run, got)
					}
					m.sleep(1300 * time.Millisecond)
				}
				if n, pending := m.broker.connections(), m.stats().Pending; n != 1 || pending == 0 {
					t.Errorf("%d connections, and %d pending records; want 1 and a backlog", n, pending)
				}
			})
		})
	}
}
