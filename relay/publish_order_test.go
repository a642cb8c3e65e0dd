package relay_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
	"postrider/outbox"
	"postrider/relay"
)

const pump = "pump/set"

// behindOneBatch is an amount of padding that puts the next record of a branch into a later batch than other branches' records.
const behindOneBatch = 600

// deviceNode is a node whose runs send the messages that the test dictates, to a simulated broker.
type deviceNode struct {
	*trialNode
	sim       *simBroker
	loseAcks  atomic.Bool // PUBACKs are not committed, as if the relay were killed first
	stopRelay func()

	uplink    *simBroker    // if set, sim is a device broker
	checkTime time.Duration // of the state check at uplink
}

// deviceStep is the input of one step: Padding is a number of other messages that go first. They are tiny, so that several
// batches fit into the window.
type deviceStep struct {
	Padding  int
	Messages []agent.Message
}

var deviceAgents = map[string]agent.Agent{"worker": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
	var step deviceStep
	err := json.Unmarshal(s.Input.Data, &step)
	padding := slices.Repeat([]agent.Message{{Topic: "p" + s.Run, Payload: []byte("--")}}, step.Padding)
	return agent.Effects{Messages: append(padding, step.Messages...)}, err
})}

func newDeviceNode(t *testing.T) *deviceNode {
	t.Helper()
	n := &deviceNode{sim: &simBroker{}, stopRelay: func() {}}
	n.trialNode = &trialNode{openDatabase(t, filepath.Join(t.TempDir(), "node.db"), nodeName, func(query string) error {
		if n.loseAcks.Load() && (strings.HasPrefix(query, "UPDATE branch SET shipped =") ||
			strings.HasPrefix(query, "UPDATE device_queue SET\n\t\t\tshipped =")) {
			return errors.New("killed")
		}
		return nil
	}), n.sim}
	n.startExecutor(deviceAgents)
	synctest.Wait()
	return n
}

func retained(value string) agent.Message {
	return agent.Message{Topic: pump, Payload: []byte(value), Retain: true}
}

// step commits one step of a run. Each run has its own tenant, except that "a" and "c" share one.
func (n *deviceNode) step(run string, padding int, messages ...agent.Message) {
	n.t.Helper()
	data, err := json.Marshal(deviceStep{padding, messages})
	if err != nil {
		n.t.Fatal(err)
	}
	n.submit("worker", "go", string(data), deviceRun(run))
	n.awaitStatus([]runKey{deviceRun(run)}, "idle")
}

func deviceRun(run string) runKey { return runKey{"t" + strings.Replace(run, "c", "a", 1), run} }

// restart stops the relay, if one is running, and starts a new one.
func (n *deviceNode) restart(o relay.Options) {
	n.stopRelay()
	if n.uplink != nil {
		n.stopRelay = n.shipBoth(o)
		return
	}
	n.stopRelay = n.ship(o)
}

// drain ships everything with a new relay, and stops it.
func (n *deviceNode) drain() {
	n.t.Helper()
	n.restart(relay.Options{})
	n.awaitShipped()
	n.awaitCount(0, "SELECT count(*) FROM dead d JOIN branch b ON b.id = d.branch WHERE requeued_us IS NOT NULL AND d.lsn <= b.exportable")
	n.stopRelay()
}

// reject makes the broker answer every message with that payload in the given way.
func (n *deviceNode) reject(value string, how mqtttest.Response) {
	n.sim.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
		if p.Payload == value {
			return how
		}
		return mqtttest.Ack
	})
}

// rekey does what a restore after a possible rollback does to the pending records.
func (n *deviceNode) rekey() {
	n.t.Helper()
	n.stopRelay()
	n.stopExecutor()
	err := n.store.Write(n.ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		return executor.RenewRestored(ctx, tx, &sqlite.Restored{Epoch: 2, BackupEpoch: 1, MaybeRolledBack: true})
	})
	if err != nil {
		n.t.Fatal(err)
	}
	n.startExecutor(deviceAgents)
	synctest.Wait()
}

// forgetOrder leaves the database as the upgrade from an earlier version does.
func (n *deviceNode) forgetOrder() {
	n.stopRelay()
	n.write("DELETE FROM retained")
	n.write("UPDATE meta SET untracked_id = (SELECT COALESCE(max(id), 0) FROM outbox)")
}

func (n *deviceNode) prune() {
	n.t.Helper()
	for removed := 1; removed > 0; {
		var err error
		if removed, err = outbox.PruneRetained(n.ctx, n.store); err != nil {
			n.t.Fatal(err)
		}
	}
}

func (n *deviceNode) requeueAll() {
	n.t.Helper()
	if _, err := admin.RequeueRecords(n.ctx, n.store, admin.Selection{All: true}, ""); err != nil {
		n.t.Fatal(err)
	}
}

// seen returns the payloads that have reached the broker on the pump's topic, except those equal to ignore.
func (n *deviceNode) seen(ignore string) (values []string) {
	for _, p := range n.sim.Published() {
		if p.Topic == pump && p.Payload != ignore {
			values = append(values, p.Payload)
		}
	}
	return values
}

func (n *deviceNode) expect(got []string, want string, superseded int64) {
	n.t.Helper()
	if s := n.stats(); strings.Join(got, " ") != want || s.Superseded != superseded {
		n.t.Errorf("the broker got %q and %d messages are superseded, want %q and %d", got, s.Superseded, want, superseded)
	}
}

func deviceTest(t *testing.T, test func(*testing.T, *deviceNode)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newDeviceNode(t)) })
}

func plain(value string) agent.Message { return agent.Message{Topic: pump, Payload: []byte(value)} }

// brokersTest runs a deviceTest with one broker, and with two.
func brokersTest(t *testing.T, test func(*testing.T, *deviceNode)) {
	t.Parallel()
	t.Run("one broker", func(t *testing.T) { deviceTest(t, test) })
	t.Run("two brokers", func(t *testing.T) {
		deviceTest(t, func(t *testing.T, n *deviceNode) {
			n.uplink = &simBroker{}
			test(t, n)
		})
	})
}

// overtake holds the first branch until the later messages on its topics have been shipped.
func (n *deviceNode) overtake() {
	n.write("UPDATE branch SET hold_us = 1 << 62 WHERE id = 1")
	n.restart(relay.Options{Poll: 5 * time.Second})
	<-time.After(5 * time.Minute)
	n.awaitCount(1, "SELECT count(*) FROM branch WHERE shipped < exportable")
	n.stopRelay()
	n.write("UPDATE branch SET hold_us = NULL")
}

func TestMessagesOnATopicLeaveInCommitOrder(t *testing.T) {
	brokersTest(t, func(t *testing.T, n *deviceNode) {
		n.step("a", 0, plain("m1"))
		n.step("b", behindOneBatch, plain("m2"), retained("m3"))
		n.step("a", 0, retained("m4"))
		n.step("c", 0, plain("m5"))
		n.drain()
		n.expect(n.seen(""), "m1 m2 m3 m4 m5", 0)
	})
}

func TestRejectedMessageIsOvertakenAndStaysDeliverable(t *testing.T) {
	brokersTest(t, func(t *testing.T, n *deviceNode) {
		n.reject("bad", mqtttest.Close)
		n.step("a", 0, agent.Message{Topic: "other", Payload: []byte("bad")}, plain("on"))
		n.step("b", 0, plain("off"))
		n.restart(relay.Options{HoldPoison: true})
		n.awaitCount(1, "SELECT count(*) FROM retained")

		n.sim.OnPublish(nil)
		n.awaitShipped()
		n.expect(slices.Compact(n.seen("")), "off", 0)
		n.awaitCount(1, "SELECT count(*) FROM record_state WHERE state = 'dead'")

		n.requeueAll()
		n.drain()
		n.expect(slices.Compact(n.seen("")), "off on", 0)
	})
}

// The relay has read the messages, and waits for room in its window.
func TestDroppedMessagesAreNotSent(t *testing.T) {
	brokersTest(t, func(t *testing.T, n *deviceNode) {
		n.step("a", 30, plain("on"))
		n.step("b", 0, plain("other"))
		n.restart(relay.Options{Window: 1})
		<-time.After(8 * roundTrip)

		out, err := admin.ForceCancel(n.ctx, n.store, "ta", "a", "")
		if err != nil || out.Unsent == nil || len(out.Unsent.Messages) != 20 || !out.Unsent.More {
			t.Fatalf("unsent: %+v, %v", out.Unsent, err)
		}
		dropped, err := admin.DropMessages(n.ctx, n.store, "ta", "a", "")
		if err != nil {
			t.Fatal(err)
		}

		n.awaitShipped()
		n.expect(n.seen(""), "other", 0)
		if s := n.stats(); s.Dropped != int64(len(dropped)) || s.Dead != 0 {
			t.Errorf("%+v, want %d dropped", s, len(dropped))
		}
	})
}

func TestOvertakenMessageIsSkippedAndCounted(t *testing.T) {
	deviceTest(t, func(t *testing.T, n *deviceNode) {
		n.step("b", 0, retained("old"), retained("old"))
		n.step("a", 0, plain("ON"), plain("OFF"), plain("ON"))
		n.overtake()
		n.step("b", 0, plain("next"))
		n.restart(relay.Options{Metrics: n.reg})
		n.awaitShipped()
		n.stopRelay()
		n.expect(n.seen(""), "ON OFF ON next", 2)
		if got := metricValue(t, n.reg, "postrider_relay_superseded_total", ""); got != 2 {
			t.Errorf("the metric is %v, want 2", got)
		}
		list, _, err := n.box.List(n.ctx, outbox.Filter{States: []string{"superseded"}, Limit: 10})
		if err != nil || len(list) != 2 || list[0].Run != "b" || list[0].Destination != pump {
			t.Errorf("superseded records: %+v, %v", list, err)
		}
		if s := n.stats(); s.Shipped != n.count("SELECT count(*) FROM outbox")-2 || s.Dead != 0 {
			t.Errorf("%+v, want all other records shipped", s)
		}
	})
}

// The earlier message is sent if the later one never gets a PUBACK, and the next record of its branch does not overtake it.
func TestUndeliveredMessageSupersedesNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		options relay.Options
		prevent func(*deviceNode)
		pending int64
	}{
		"closes":   {prevent: func(n *deviceNode) { n.reject("new", mqtttest.Close) }},
		"ignores":  {prevent: func(n *deviceNode) { n.reject("new", mqtttest.Ignore) }},
		"held":     {relay.Options{HoldPoison: true}, func(n *deviceNode) { n.reject("new", mqtttest.Close) }, 1},
		"withheld": {prevent: func(n *deviceNode) { n.rewind(deviceRun("a"), 0) }},
		"expired":  {prevent: func(*deviceNode) { <-time.After(2 * time.Hour) }},
	} {
		t.Run(name, func(t *testing.T) {
			deviceTest(t, func(t *testing.T, n *deviceNode) {
				n.step("b", behindOneBatch, retained("old"), agent.Message{Topic: pump, Payload: []byte("next")})
				later := retained("new")
				later.ExpiresIn = time.Hour
				n.step("a", 0, later)
				n.stopExecutor()
				c.prevent(n)
				n.restart(c.options)
				testkit.EventuallyEvery(t, time.Second, "the other records are shipped", func() bool {
					return n.stats().Pending == c.pending
				})
				seen := slices.Compact(n.seen("new")) // a disconnect repeats the messages that were in flight
				n.expect(seen, strings.TrimSpace(strings.Repeat("old next ", max(len(seen)/2, 1))), 0)
			})
		})
	}
}

func TestRequeuedMessageDoesNotReplaceALaterOne(t *testing.T) {
	deviceTest(t, func(t *testing.T, n *deviceNode) {
		n.step("a", 0, retained("first"), retained("bad"))
		n.reject("bad", mqtttest.Close)
		n.drain()
		n.step("b", 0, retained("last"))
		n.drain()
		n.prune()
		before := len(n.seen(""))
		n.sim.OnPublish(nil)
		n.requeueAll()
		n.restart(relay.Options{Metrics: n.reg})
		testkit.Eventually(t, "the dead letter is settled", func() bool { return n.stats().Dead == 0 })
		n.stopRelay()
		n.expect(n.seen("")[before-1:], "last", 1)
		if got := metricValue(t, n.reg, "postrider_relay_superseded_total", ""); got != 1 {
			t.Errorf("the metric is %v, want 1", got)
		}
	})
}

// A message that is sent alone, on probation or after a requeue, supersedes older ones like any other.
func TestMessageSentAloneSupersedesOlderOnes(t *testing.T) {
	t.Parallel()
	for name, later := range map[string]string{
		"probation": "UPDATE branch SET hold_us = 1 WHERE id = 2",
		"requeued":  "INSERT INTO dead (branch, lsn, record, reason, attempts, first_us, last_us, requeued_us) SELECT branch, lsn, id, 'poison', 0, 0, 0, 1 FROM outbox WHERE branch = 2 AND kind = 3",
	} {
		t.Run(name, func(t *testing.T) {
			deviceTest(t, func(t *testing.T, n *deviceNode) {
				n.step("a", 0)
				n.step("b", 0)
				n.drain()
				n.step("a", 0, retained("old"))
				n.step("b", 0, retained("new"))
				n.write("UPDATE branch SET hold_us = 1 << 62 WHERE id = 1")
				n.write(later)
				n.restart(relay.Options{})
				n.awaitCount(1, "SELECT count(*) FROM record_state WHERE kind = 'message' AND state = 'shipped'")
				n.write("UPDATE branch SET hold_us = 1 WHERE id = 1")
				n.awaitShipped()
				n.expect(n.seen(""), "new", 1)
			})
		})
	}
}

// The later message was shipped before the event, and the earlier one is pending.
func TestRetainedOrderSurvives(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*deviceNode){
		"a restart":  func(*deviceNode) {},
		"pruning":    (*deviceNode).prune,
		"an upgrade": (*deviceNode).forgetOrder,
		"two rekeys": func(n *deviceNode) { n.rekey(); n.rekey(); n.prune() },
	} {
		t.Run(name, func(t *testing.T) {
			deviceTest(t, func(t *testing.T, n *deviceNode) {
				n.step("a", 0, retained("old"))
				n.step("b", 0, retained("new"))
				n.overtake()
				event(n)
				n.drain()
				n.expect(n.seen(""), "new", 1)
				n.prune()
				if rows := n.count("SELECT (SELECT count(*) FROM retained) + (SELECT count(*) FROM moved_message)"); rows != 0 {
					t.Errorf("%d rows are left after pruning", rows)
				}
			})
		})
	}
}

// A rekey gives the records of run a lower IDs than those of run b.
func TestRekeyKeepsTheCommitOrderOfMessages(t *testing.T) {
	deviceTest(t, func(t *testing.T, n *deviceNode) {
		n.step("a", 0, retained("ON"))
		n.step("b", 0, plain("ON"))
		n.step("a", 0, retained("OFF"))
		n.rekey()
		n.drain()
		n.expect(n.seen(""), "ON ON OFF", 0)
	})
}

// Waiting for PUBACKs must not cost a round trip for each turn of a branch. The times are those of the simulated link.
func TestSharedTopicCostsNoRoundTrips(t *testing.T) {
	t.Parallel()
	steps := testsize.Full(32, 128)
	roundTrips := func(shared bool) (trips int) {
		synctest.Test(t, func(t *testing.T) {
			n := newDeviceNode(t)
			for i := range steps {
				run := []string{"a", "c"}[i%2]
				m := agent.Message{Topic: run, Payload: fmt.Appendf(nil, "%03d", i)}
				if shared {
					m.Topic = "s"
				}
				n.step(run, 0, slices.Repeat([]agent.Message{m}, 32)...)
			}
			begin := time.Now()
			n.restart(relay.Options{})
			n.awaitShipped()
			trips = int(time.Since(begin) / roundTrip)
		})
		return trips
	}
	if own, shared := roundTrips(false), roundTrips(true); shared > own {
		t.Errorf("%d round trips with a shared topic, %d without", shared, own)
	}
}

func TestFastSeriesDoesNotDelayTheNextMessage(t *testing.T) {
	brokersTest(t, func(t *testing.T, n *deviceNode) {
		n.sim.roundTrip = 600 * time.Millisecond
		n.restart(relay.Options{})
		for range 100 {
			n.step("a", 1)
			<-time.After(100 * time.Millisecond)
		}

		n.step("a", 0, plain("STOP"))
		<-time.After(n.sim.roundTrip)
		n.expect(n.seen(""), "STOP", 0)
	})
}
