package relay_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testsize"
	"postrider/relay"
)

// refuse makes the broker answer the matching messages with a response. The result returns the other messages.
func (m *meter) refuse(response mqtttest.Response, matches func(mqtttest.FakePublish) bool) func() []mqtttest.FakePublish {
	m.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
		if matches(p) {
			return response
		}
		return mqtttest.Ack
	})
	return func() []mqtttest.FakePublish { return slices.DeleteFunc(m.take(), matches) }
}

func countBatches(published []mqtttest.FakePublish) (batches, singles int) {
	for _, p := range published {
		if isBatch(p) {
			batches++
		}
	}
	return batches, len(published) - batches
}

func TestRefusedBatchesAreSentSingly(t *testing.T) {
	t.Parallel()
	for name, response := range map[string]mqtttest.Response{
		"disconnect": mqtttest.Close, "no PUBACK": mqtttest.Ignore, "PUBACK and disconnect": ackAndClose,
	} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, func(t *testing.T, m *meter) {
				accepted := m.refuse(response, isBatch)
				m.backlog(70, 0, runNames(3)...)
				m.connect(relay.Options{Poll: time.Minute})
				m.sleep(time.Minute)

				m.checkComplete(accepted())
				if s, n := m.stats(), m.broker.connections(); s.Pending+s.Dead != 0 || n > 6 {
					t.Errorf("after %d connections: %+v", n, s)
				}

				for range 20 { // the relay tries again, ever more rarely
					m.sleep(6 * time.Minute)
					m.emit(emission{Events: 8}, "sensor0")
				}
				if n := m.broker.connections(); n > 20 {
					t.Errorf("20 more batches in two hours took %d connections", n)
				}
				if n := m.log.Count("the broker refuses a batch"); n != 1 {
					t.Errorf("the fallback was logged %d times, want once", n)
				}
				if got := metricValue(t, m.reg, "postrider_relay_batches_refused_total", ""); got < 2 {
					t.Errorf("the metric counts %v refusals", got)
				}

				m.broker.OnPublish(nil)
				m.sleep(2 * time.Hour)
				m.take()
				m.emit(emission{Events: 64}, "sensor0")
				m.expect("64")
			})
		})
	}
}

func TestBatchesShrinkToTheBrokersLimit(t *testing.T) {
	t.Parallel()
	for name, response := range map[string]mqtttest.Response{"disconnect": mqtttest.Close, "PUBACK and disconnect": ackAndClose} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, func(t *testing.T, m *meter) {
				accepted := m.refuse(response, func(p mqtttest.FakePublish) bool { return len(p.Payload) > 1200 })
				m.backlog(2000, 0, "sensor")
				m.connect(relay.Options{})
				m.sleep(time.Minute)

				published := accepted()
				m.checkComplete(published)
				if batches, singles := countBatches(published); singles > 3*64 || m.broker.connections() > 6 {
					t.Errorf("%d batches and %d single events took %d connections", batches, singles, m.broker.connections())
				}
				if m.log.Count("the same client ID") > 0 {
					t.Errorf("the log blames another client:\n%s", m.log.String())
				}
			})
		})
	}
}

func TestBatchThatIsDroppedAtShutdownStaysPending(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.connect(relay.Options{})
		m.start("sensor")
		m.emit(emission{Events: 5}, "sensor")

		m.refuse(ackAndClose, isBatch)
		m.stop()
		if pending := m.stats().Pending; pending != 5 {
			t.Errorf("%d records are pending, want 5", pending)
		}
	})
}

func TestOutageDoesNotEndBatching(t *testing.T) {
	t.Parallel()
	for _, failures := range []int{2, 3, 8, 1, 5, 6}[:testsize.Full(3, 6)] {
		for _, runs := range []int{1, 4} {
			t.Run(fmt.Sprintf("%d failures, %d runs", failures, runs), func(t *testing.T) {
				withMeter(t, func(t *testing.T, m *meter) {
					m.connect(relay.Options{})
					m.start(runNames(runs)...)

					accepted := m.refuse(mqtttest.Close, func(p mqtttest.FakePublish) bool { return p.Conn <= failures })
					m.emit(emission{Events: 640 / runs}, runNames(runs)...)
					m.sleep(batchDelay)

					batches, singles := countBatches(accepted())
					if s := m.stats(); s.Pending+s.Dead != 0 || singles > 2*64 {
						t.Errorf("%d batches and %d single events after %d failures; %+v", batches, singles, failures, s)
					}
					if runs == 1 && failures > 2 && m.log.Count("the broker refuses a batch") > 0 {
						t.Error("the batch was blamed, although a single event failed too")
					}

					m.sleep(10 * time.Minute)
					m.emit(emission{Events: 64}, "sensor0")
					m.expect("64")
				})
			})
		}
	}
}

func TestFlakyLinkKeepsBatches(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.broker.rate, m.broker.roundTrip = meteredLink, meteredRoundTrip
		m.backlog(3000, 0, "sensor")
		m.connect(relay.Options{})
		for i := 0; m.stats().Pending > 0 && i < 200; i++ {
			m.sleep(time.Duration([]int{2500, 300, 700, 1500, 200}[i%5]) * time.Millisecond)
			m.broker.Cut()
		}

		published := m.take()
		m.checkComplete(published)
		if batches, singles := countBatches(published); singles > 3 {
			t.Errorf("%d batches and %d single events, want only batches", batches, singles)
		}
	})
}

func TestDroppedBatchIsResentSingly(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		r := m.connectGateway(&simBroker{})
		m.start("sensor")
		m.emit(emission{Events: 64}, "sensor")
		m.sleep(2 * time.Second)
		published := m.take()
		lost := eventsOf(t, published[slices.IndexFunc(published, isBatch)])
		request := control.Sync{Fold: "f", Ranges: []control.Range{
			{Node: nodeName, Run: "sensor", Branch: lost[0].Key.Branch, From: lost[0].LSN, To: lost[63].LSN},
		}}

		for range 2 {
			r.HandleSync("default", record.Partition("default", "sensor"), request)
			m.sleep(time.Second)
			if batches, singles := countBatches(m.take()); batches != 0 || singles < 64 {
				t.Errorf("the reply has %d batches and %d other messages, want 64 single events", batches, singles)
			}
		}
		if n := m.log.Count("a fold is missing events"); n != 1 {
			t.Errorf("the resends were logged %d times, want once", n)
		}
	})
}

// shipReadings emits 64 readings, and returns the messages that carry them.
func (m *meter) shipReadings() []mqtttest.FakePublish {
	m.take()
	m.emit(emission{Events: 64}, "sensor")
	m.sleep(2 * time.Second)
	return slices.DeleteFunc(m.take(), func(p mqtttest.FakePublish) bool { return !strings.Contains(p.Topic, "/events/") })
}

// requestAgain asks for the events of each message, as a fold does that has not received them.
func (m *meter) requestAgain(r *relay.Relay, lost ...mqtttest.FakePublish) {
	for _, p := range lost {
		events := eventsOf(m.t, p)
		first, last := events[0], events[len(events)-1]
		r.HandleSync("default", record.Partition("default", first.Key.Run), control.Sync{Fold: "f", Ranges: []control.Range{
			{Node: nodeName, Run: first.Key.Run, Branch: first.Key.Branch, From: first.LSN, To: last.LSN},
		}})
		m.sleep(time.Second)
	}
}

func TestRepeatedlyDroppedBatchesShrinkOrStop(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ limit, rounds, batches int }{
		"size limit": {limit: 1200, rounds: 3, batches: 2},
		"old fold":   {limit: 0, rounds: 4, batches: 0},
	} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, func(t *testing.T, m *meter) {
				r := m.connectGateway(&simBroker{})
				m.start("sensor")
				arrives := func(p mqtttest.FakePublish) bool { return !isBatch(p) || len(p.Payload) <= c.limit }
				for range c.rounds {
					m.requestAgain(r, slices.DeleteFunc(m.shipReadings(), arrives)...)
				}

				published := m.shipReadings()
				batches, _ := countBatches(published)
				if lost := slices.DeleteFunc(published, arrives); len(lost) > 0 || batches < c.batches {
					t.Errorf("%d of %d batches were dropped, want none of at least %d", len(lost), batches, c.batches)
				}
				if n := m.log.Count("batches do not reach a fold"); n != 1 {
					t.Errorf("the fallback was logged %d times, want once", n)
				}
				if got := metricValue(t, m.reg, "postrider_relay_batches_refused_total", ""); int(got) != c.rounds-2 {
					t.Errorf("the metric counts %v refusals, want %d", got, c.rounds-2)
				}

				m.sleep(11 * time.Minute)
				if got := describe(t, m.shipReadings()); got != "64" {
					t.Errorf("published %q after the limit has expired, want a full batch", got)
				}
			})
		})
	}
}

func TestOtherLossesKeepBatches(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*meter, *relay.Relay){
		"one loss of many batches, or a new fold": func(m *meter, r *relay.Relay) {
			var history []mqtttest.FakePublish
			for range 6 {
				history = append(history, m.shipReadings()...)
			}
			for _, p := range history {
				m.requestAgain(r, p)
				m.shipReadings()
			}
		},
		"occasional losses": func(m *meter, r *relay.Relay) {
			for range 3 {
				m.requestAgain(r, m.shipReadings()...)
				m.shipReadings()
				m.sleep(11 * time.Minute)
			}
		},
		"a full queue, which also loses resent events": func(m *meter, r *relay.Relay) {
			for range 5 {
				lost := m.shipReadings()
				m.requestAgain(r, lost...)
				m.requestAgain(r, lost...)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, func(t *testing.T, m *meter) {
				r := m.connectGateway(&simBroker{})
				m.start("sensor")
				lose(m, r)

				if got := describe(t, m.shipReadings()); got != "64" || m.log.Count("batches do not reach a fold") > 0 {
					t.Errorf("published %q, want a full batch and no fallback:\n%s", got, m.log.String())
				}
			})
		})
	}
}

// The broker inspects batches, so the relay must find the event among the others.
func TestPoisonEventInABatchIsTheOnlyDeadLetter(t *testing.T) {
	withMeter(t, func(t *testing.T, m *meter) {
		m.refuse(mqtttest.Close, func(p mqtttest.FakePublish) bool {
			return strings.Contains(p.Topic, "/events") && slices.ContainsFunc(eventsOf(t, p), isPoison)
		})
		m.emit(emission{Events: 20}, "sensor")
		m.emit(emission{Type: "poison", Events: 1}, "sensor")
		m.emit(emission{Events: 200}, "sensor")

		birth := newBirth(m.box, "", m.identity())
		birth.AssumeNothingRetained()
		m.connect(relay.Options{Birth: birth})
		m.sleep(batchDelay)

		if s := m.stats(); s.Pending != 0 || s.Dead != 1 {
			t.Errorf("got %+v, want one dead letter and nothing pending", s)
		}
	})
}

func isPoison(r record.Record) bool { return r.Type == "poison" }
