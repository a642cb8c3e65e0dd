package relay_test

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/relay"
)

// Whatever steps, rewinds and broken connections occur, only recent events wait, each branch keeps its order, and the broker
// gets exactly the events that no rewind has withheld. Odd seeds have a device broker.
func TestBatchesKeepOrderAndDelayInRandomHistories(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withMeter(t, func(t *testing.T, m *meter) {
				h := &randomHistory{meter: m, random: rand.New(rand.NewPCG(seed, 0)), gateway: seed%2 == 1}
				h.run(60)
			})
		})
	}
}

type randomHistory struct {
	*meter
	random   *rand.Rand
	gateway  bool
	loseAck  atomic.Bool
	withheld map[eventID]bool // abandoned by a rewind before they were published
}

type eventID struct {
	branch string
	lsn    int64
}

func (h *randomHistory) run(actions int) {
	h.withheld = map[eventID]bool{}
	h.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
		if isBatch(p) && h.loseAck.Swap(false) {
			return mqtttest.Ignore
		}
		return mqtttest.Ack
	})
	if h.gateway {
		h.connectGateway(&simBroker{})
	} else {
		h.connect(relay.Options{})
	}

	runs := []runKey{{"a", "r1"}, {"a", "r2"}, {"b", "r3"}}
	for _, k := range runs {
		h.step(k, emission{Events: 1})
	}

	for range actions {
		h.act(runs[h.random.IntN(len(runs))])
		h.settle()
	}

	h.sleep(batchDelay)
	h.settle()
	h.checkPublished()
}

func (h *randomHistory) step(k runKey, e emission) {
	data, err := json.Marshal(e)
	if err != nil {
		h.t.Fatal(err)
	}
	h.submit("worker", "reading", string(data), k)
}

func (h *randomHistory) act(k runKey) {
	events := []int{0, 1, 1, 2, 5, 30, 70}[h.random.IntN(7)]
	switch n := h.random.IntN(20); {
	case n < 9:
		h.step(k, emission{Events: events})
	case n < 12:
		h.step(k, emission{Events: events, Messages: 2})
	case n < 13 && !h.gateway: // its receiver has no broker from which to learn the other node's state
		h.step(k, emission{Events: events, Commands: 1})
	case n < 14:
		h.broker.Cut()
	case n < 15:
		h.loseAck.Store(true)
	case n < 17:
		h.step(k, emission{Events: 3})
		h.settle()
		h.rewindLastStep(k)
	default:
		h.sleep(time.Duration(h.random.Int64N(int64(batchDelay))))
	}
}

func (h *randomHistory) rewindLastStep(k runKey) {
	h.rewind(k, h.show(k).Step-1)
	for _, id := range h.events("o.lsn > max(b.shipped, b.exportable)") {
		h.withheld[id] = true
	}
}

// settle allows for a PUBACK timeout, a reconnect and the delayed commit of an acknowledgement. It then checks that
// only records that may wait are pending.
func (h *randomHistory) settle() {
	h.t.Helper()
	const allowance = 14 * time.Second
	h.sleep(allowance)

	const pending = "SELECT count(*) FROM outbox o JOIN branch b ON b.id = o.branch WHERE o.lsn > b.shipped AND o.lsn <= b.exportable"
	overdue := fmt.Sprintf("o.recorded_us < %d OR o.kind = 2 OR o.kind = 3 AND NOT %t OR o.type GLOB 'postrider.*'",
		time.Now().Add(-batchDelay-allowance).UnixMicro(), h.gateway)
	if n := h.count(pending + " AND (" + overdue + ")"); n > 0 {
		h.t.Fatalf("%d records are pending that must not wait", n)
	}
}

// events returns the stored events that meet a condition.
func (h *randomHistory) events(condition string) (list []eventID) {
	query := "SELECT b.ulid, o.lsn FROM outbox o JOIN branch b ON b.id = o.branch WHERE o.kind = 1 AND " + condition
	err := sqlite.EachRow(h.ctx, h.store, "list events", query, nil, func(rows *sql.Rows) error {
		var id eventID
		err := rows.Scan(&id.branch, &id.lsn)
		list = append(list, id)
		return err
	})
	if err != nil {
		h.t.Fatal(err)
	}
	return list
}

func (h *randomHistory) checkPublished() {
	seen := map[eventID]bool{}
	last := map[string]record.Record{} // by run
	for _, p := range h.take() {
		if topic, _ := (record.Topics{Root: root}).Parse(p.Topic); topic.Kind != record.EventsTopic {
			continue
		}

		for _, e := range eventsOf(h.t, p) {
			id, before := eventID{e.Key.Branch, e.LSN}, last[e.Key.Run]
			if seen[id] {
				continue
			}
			if h.withheld[id] {
				h.t.Errorf("event %d of %s was published after a rewind withheld it", e.LSN, e.Key.Run)
			}
			if e.Gen < before.Gen || e.Key == before.Key && e.PrevLSN != before.LSN {
				h.t.Fatalf("in %s, event %d of generation %d follows %d of %d", e.Key.Run, e.LSN, e.Gen, before.LSN, before.Gen)
			}
			seen[id], last[e.Key.Run] = true, e
		}
	}

	for _, id := range h.events("o.lsn <= b.exportable") {
		if !seen[id] {
			h.t.Fatalf("event %d of branch %s was never published", id.lsn, id.branch)
		}
	}
}
