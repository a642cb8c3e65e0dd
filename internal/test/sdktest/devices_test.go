//go:build sdk

package sdktest

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// garden is a node with the app of that name, and its devices. Their broker outlives the node.
type garden struct {
	*node
	sender   *mqtt.Client
	receiver *mqtt.Subscriber
}

func inGarden(t *testing.T, test func(*testing.T, *garden)) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		options := mqtt.Options{Broker: mqtttest.StartBroker(t).Addr(), ClientID: "sender", ConnectTimeout: testkit.Timeout}
		sender, err := mqtt.Dial(t.Context(), options)
		must(t, err)
		t.Cleanup(sender.Close)

		options.ClientID = "receiver"
		receiver, err := mqtt.Subscribe(t.Context(), options, mqtt.Subscription{Filters: []string{"valves/+/set", "seen"}})
		must(t, err)
		t.Cleanup(receiver.Close)

		test(t, &garden{p.newNode("serve", "--app", p.program("garden"), "--broker", options.Broker), sender, receiver})
	})
}

// report publishes with the retain flag, as many devices do.
func (g *garden) report(topic, payload string) {
	g.t.Helper()
	delivery := g.sender.Publish(topic, true, []byte(payload))
	testkit.Receive(g.t, "the PUBACK", delivery.Done())
	must(g.t, delivery.Error())
}

func (g *garden) nextMessage() mqtt.Message {
	g.t.Helper()
	message := testkit.Receive(g.t, "a message for the devices", g.receiver.C())
	message.Ack()
	return message
}

func (g *garden) wantMessage(payload string) {
	g.t.Helper()
	if got := g.nextMessage(); string(got.Payload) != payload {
		g.t.Fatalf("%s got %s, want %s", got.Topic, got.Payload, payload)
	}
}

func (g *garden) awaitProgress(name, want string) {
	g.t.Helper()
	testkit.Eventually(g.t, name+" reports "+want, func() bool { return g.state(name)["progress"] == want })
}

// The valves answer each command once, and some answers arrive while the node is down.
func TestImmediateAnswersSurviveKills(t *testing.T) {
	inGarden(t, func(_ *testing.T, g *garden) {
		const valves = 40
		g.start()

		answered := map[string]bool{}
		for i := range valves {
			name := fmt.Sprint("v", i)
			g.send("valve", name, "start", "1h")
			for !answered[name] { // a kill may repeat earlier commands
				answered[strings.Split(g.nextMessage().Topic, "/")[1]] = true
			}

			if i%20 == 5 {
				g.stop(syscall.SIGKILL)
			}
			g.report("valves/"+name+"/state", "OPENING")
			g.report("valves/"+name+"/state", "OPEN")
			if i%10 == 5 {
				g.stop(syscall.SIGKILL)
				g.start()
			}
		}

		for name := range answered {
			g.awaitProgress(name, "open")
		}
		if dead := g.deadLetters(); len(dead) > 0 {
			g.t.Fatalf("dead letters: %v", dead)
		}
	})
}

func TestWaitReturnsAfterARewindAndARestore(t *testing.T) {
	inGarden(t, func(t *testing.T, g *garden) {
		confirm := func(payload string) {
			t.Helper()
			g.report("valves/v/state", payload)
			g.awaitProgress("v", "open")

			entries := g.state("v")["journal"].([]any)
			if text := entries[1].(object)["text"]; len(entries) != 2 || text != payload {
				t.Fatalf("the wait should have taken only %q: %v", payload, entries)
			}
		}

		g.report("valves/v/state", "OPEN")
		g.start()
		g.send("valve", "v", "start", "1h")
		g.wantMessage("OPEN")
		g.direct("backup")

		g.write("version", "3")
		wantText(t, "the check", g.cli(1, "replay", "--all", "--db", g.db(), "--app", g.program("garden")), "no listen filter")
		g.write("version", "1")

		// The padding tells each answer from the retained one before it.
		confirm(`"OPEN" `)
		g.rewindBefore("v", "workflow.message")
		confirm(`"OPEN"  `)
		g.direct("restore")
		confirm(`"OPEN"   `)
	})
}

func TestTopicStartsSkipStoredMessagesAndUnfinishedRuns(t *testing.T) {
	inGarden(t, func(t *testing.T, g *garden) {
		g.report("taps/stored", "0")
		g.start()
		g.report("taps/a", "1")
		g.wantMessage(`["taps/a",1]`)
		g.report("taps/b", "2")
		g.wantMessage(`["taps/b",2]`)
		g.report("taps/a", "3") // ends the run, and so is too early for another
		g.wantMessage("3")
		g.report("taps/a", "4")
		g.wantMessage(`["taps/a",4]`)

		if runs := g.runs(); len(runs) != 3 {
			t.Fatalf("runs: %v, want three", runs)
		}
	})
}

func TestScheduleSkipsStartsUntilItsRunHasEnded(t *testing.T) {
	inGarden(t, func(t *testing.T, g *garden) {
		g.write("version", "4")
		g.edit("garden", "@every  1h", "@every 100ms")
		g.start()
		g.nextMessage()
		g.awaitNodeLog("start skipped")

		g.post(g.runs()[0].path()+"/cancel", nil)
		g.nextMessage()
		if runs := g.runs(); len(runs) != 2 || !slices.ContainsFunc(runs, run.hasEnded) {
			t.Fatalf("runs: %v, want a cancelled one and its successor", runs)
		}
	})
}
