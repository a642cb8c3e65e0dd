//go:build faults

package compat

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// bothVersions returns the current and the released binary, by names that are valid for a node or fold. Each has its own
// directory.
func bothVersions(t *testing.T) map[string]binary {
	return map[string]binary{"current": current(t, t.TempDir()), "released": lastRelease(t, t.TempDir())}
}

// lossyLink returns the address of a proxy that acknowledges and drops a node's live events while lose is set.
func lossyLink(t *testing.T, broker string, lose *atomic.Bool) string {
	proxy := mqtttest.NewProxy(t, broker)
	proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if lose.Load() && strings.Contains(p.Topic(), "/events/") {
			return mqtttest.AckAndDrop
		}
		return mqtttest.Pass
	})
	return proxy.Addr()
}

// awaitHistory waits until the fold shows these events from emit for a run.
func (b binary) awaitHistory(run string, want ...string) {
	b.t.Helper()
	testkit.EventuallyEvery(b.t, 500*time.Millisecond, fmt.Sprintf("the fold to show %q for %s", want, run), func() bool {
		return slices.Equal(emitted(b.try([]string{"fold", "show", "-o", "jsonl", run}).stdout), want)
	})
}

// recoverLostEvents runs nodes of both versions with the named folds. Each node loses an event before the folds start,
// one that a later event reveals, and its last one, which only its heads reveal.
func recoverLostEvents(t *testing.T, foldVersions ...string) {
	broker, nodes, folds := startBroker(t), bothVersions(t), bothVersions(t)
	var lose atomic.Bool
	link := lossyLink(t, broker, &lose)
	emit := func(name string, lost bool) {
		lose.Store(lost)
		for version, node := range nodes {
			node.emit("of-"+version, name)
			node.awaitShipped()
		}
	}
	expect := func(history ...string) {
		for _, fold := range foldVersions {
			for node := range nodes {
				folds[fold].awaitHistory("of-"+node, history...)
			}
		}
	}

	for version, node := range nodes {
		node.start("serve --agent a=exec:agent.sh --node " + version + " --broker " + link)
	}
	emit("early", true)
	for _, version := range foldVersions {
		folds[version].start("fold --name " + version + " --broker " + broker)
	}
	expect("early")

	emit("middle", true)
	emit("live", false)
	expect("early", "middle", "live")

	emit("last", true)
	expect("early", "middle", "live", "last")
}

// With one fold, no other fold's request can cause the heads that reveal a loss.
func TestFoldsOfEachVersionRecoverEventsFromNodesOfBothVersions(t *testing.T) {
	t.Parallel()
	for _, folds := range [][]string{{"released"}, {"current"}, {"released", "current"}} {
		t.Run(strings.Join(folds, "+"), func(t *testing.T) {
			t.Parallel()
			recoverLostEvents(t, folds...)
		})
	}
}

func TestBatchesBetweenVersions(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, node, fold binary) {
		broker := startBroker(t)
		fold.start("fold --broker " + broker).awaitHealthy()

		var batches atomic.Int64
		link := mqtttest.NewProxy(t, broker)
		link.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
			if strings.Contains(p.Topic(), "/events/") && !json.Valid(p.Payload()) {
				batches.Add(1)
			}
			return mqtttest.Pass
		})

		backlog := node.start("serve --node n1 --agent a=exec:agent.sh --no-relay")
		node.emit("r", "a", "b", "c", "d")
		backlog.stop()
		node.start("serve --agent a=exec:agent.sh --batch 100ms --broker " + link.Addr())

		current(t, fold.dir).verifyFold() // a release cannot read a newer format
		fold.expectHistory("r", "a", "b", "c", "d")
		if batches.Load() == 0 {
			t.Error("the node has sent no compressed batch")
		}
	})
}

// One sender of each version is running during the restore, and one is stopped.
func TestSendersOfEachVersionRepeatCommandsAfterARestore(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"released", "current"} {
		t.Run("receiver "+version, func(t *testing.T) {
			t.Parallel()
			broker, receiver := startBroker(t), bothVersions(t)[version]
			receiver.start(serveReceiver + broker).stop() // the broker keeps its session
			receiver.run("backup empty.db")

			senders, processes := map[string]binary{}, map[string]*process{}
			serve := func(name string) *process {
				return senders[name].start("serve --agent a=exec:agent.sh --node " + name + " --broker " + broker)
			}
			for _, kind := range []string{"running-", "stopped-"} {
				for version, sender := range bothVersions(t) {
					name := kind + version
					senders[name] = sender
					processes[name] = serve(name)
					sender.run(fmt.Sprintf(`send a r --wait --data {"commands":[{"agent":"counter@n2","run":%q,"type":"t"}]}`, name))
					sender.awaitShipped() // a sender ignores an earlier receipt
				}
			}

			receiving := receiver.start(serveReceiver + broker)
			for name, sender := range senders {
				sender.awaitSQL(`SELECT count(*) = 1 FROM receipt`)
				if strings.HasPrefix(name, "stopped-") {
					processes[name].stop()
				}
			}
			receiving.stop()

			receiver.run("restore empty.db")
			receiver.start(serveReceiver + broker)
			for name := range senders {
				if strings.HasPrefix(name, "stopped-") {
					serve(name)
				}
			}
			for name := range senders {
				receiver.awaitStep(name, 1)
			}
		})
	}
}

func TestSessionSurvivesADowngradeAndAnUpgrade(t *testing.T) {
	t.Parallel()
	broker, fold := startBroker(t), current(t, t.TempDir())
	var lose atomic.Bool
	lose.Store(true)
	serve := "serve --node n1 --agent a=exec:agent.sh --broker " + lossyLink(t, broker, &lose)
	fold.start("fold --broker " + broker)

	dir := t.TempDir()
	old, upgraded := lastRelease(t, dir), current(t, dir)
	old.start(serve).stop()
	old.run("backup old.db")

	for turn, b := range []binary{upgraded, old, upgraded} {
		if b == old {
			old.run("restore old.db")
		}

		p, run := b.start(serve), fmt.Sprint("r", turn)
		b.emit(run, "lost")
		b.awaitShipped()
		lose.Store(false)
		b.emit(run, "live")
		fold.awaitHistory(run, "lost", "live")
		lose.Store(true)
		p.stop()
	}
}

// Without its last heads, a fold could not tell a node that lost its last events from one that has shipped nothing more.
func TestFoldNoticesWhatAStoppedNodeLost(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, fold string
		lost       bool
		relay      bool // a separate process
	}{
		{name: "lost", fold: "current", lost: true},
		{name: "nothing lost", fold: "current"},
		{name: "separate relay", fold: "current", lost: true, relay: true},
		{name: "released fold", fold: "released", lost: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			broker, node, fold := startBroker(t), current(t, t.TempDir()), bothVersions(t)[c.fold]
			var lose atomic.Bool
			link := mqtttest.NewProxy(t, broker)
			link.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
				topic, _ := record.Topics{}.Parse(p.Topic())
				event := topic.Kind == record.EventsTopic || topic.Kind == record.ResendTopic
				if event && lose.Load() {
					return mqtttest.AckAndDrop
				}
				return mqtttest.Pass
			})

			fold.start("fold --broker " + broker)
			shipper := "serve --node n1 --agent a=exec:agent.sh"
			if c.relay {
				node.start(shipper + " --no-relay")
				shipper = "relay"
			}
			p := node.start(shipper + " --broker " + link.Addr())
			node.emit("r", "first")
			fold.awaitHistory("r", "first")

			lose.Store(c.lost)
			node.run(`send a r --wait --data {"events":[` + strings.Repeat(`{"type":"t"},`, 4) + `{"type":"t"}]}`)
			node.awaitShipped()
			p.stop()

			if !c.lost {
				fold.awaitOutput("fold verify -o json", `"records":7,`)
			}
			fold.awaitOutput("fold nodes -o jsonl", `"status":"offline"`)
			fold.expect("fold nodes -o jsonl", `"unconfirmed":0`)
			if got := fold.try([]string{"fold", "verify"}); (got.code != 0) != c.lost {
				t.Errorf("fold verify: %+v", got)
			}
		})
	}
}

// The last heads are not queued for a fold, but the offline state is retained.
func TestFoldThatWasDownNoticesWhatAStoppedNodeLost(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]bool{"lost": true, "nothing lost": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker, node, fold := startBroker(t), current(t, t.TempDir()), current(t, t.TempDir())
			var lose atomic.Bool
			link := mqtttest.NewProxy(t, broker)
			link.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
				if topic, _ := (record.Topics{}).Parse(p.Topic()); topic.Kind == record.EventsTopic && lose.Load() {
					return mqtttest.AckAndDrop
				}
				return mqtttest.Pass
			})

			consumer := fold.start("fold --broker " + broker)
			p := node.start("serve --node n1 --agent a=exec:agent.sh --broker " + link.Addr())
			node.emit("r", "first")
			fold.awaitHistory("r", "first")
			consumer.stop()

			lose.Store(lost)
			node.emit("r", "second")
			node.awaitShipped()
			p.stop()

			fold.start("fold --broker " + broker)
			if !lost {
				fold.awaitHistory("r", "first", "second")
			}
			fold.awaitOutput("fold nodes -o jsonl", `"status":"offline"`)
			if got := fold.try([]string{"fold", "verify"}); (got.code != 0) != lost {
				t.Errorf("fold verify: %+v", got)
			}
		})
	}
}
