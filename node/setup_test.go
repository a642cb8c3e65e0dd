package node

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// awaitSetup reads the setup as another process would, until it is as expected.
func awaitSetup(t *testing.T, path, what string, ok func(*ops.Setup) bool) (s *ops.Setup) {
	t.Helper()
	store, err := OpenStore(t.Context(), path, StoreOptions{ReadOnly: true})
	must(t, err)
	defer store.Close()

	testkit.Eventually(t, what, func() bool {
		s, err = ops.ReadSetup(t.Context(), store)
		must(t, err)
		return ok(s)
	})
	return s
}

// awaitBrokers waits for the states of the brokers, which are separated by spaces.
func awaitBrokers(t *testing.T, path, want string) *ops.Setup {
	t.Helper()
	return awaitSetup(t, path, "the brokers are "+want, func(s *ops.Setup) bool {
		return slices.EqualFunc(s.Brokers, strings.Fields(want), func(b ops.SetupBroker, state string) bool { return b.State == state })
	})
}

// awaitRules waits for the rules, each written as FILTER BROKER STATE MESSAGES/DUPLICATES/DEAD TOPIC.
func awaitRules(t *testing.T, path string, want ...string) *ops.Setup {
	t.Helper()
	return awaitSetup(t, path, fmt.Sprintf("the rules are %q", want), func(s *ops.Setup) bool {
		return slices.EqualFunc(s.Rules, want, func(r ops.SetupRule, line string) bool {
			return line == strings.TrimSpace(fmt.Sprintf("%s %s %s %d/%d/%d %s",
				r.Filter, r.Broker, r.State, r.Messages, r.Duplicates, r.DeadLetters, r.LastTopic))
		})
	})
}

func wantWarnings(t *testing.T, s *ops.Setup, parts ...string) {
	t.Helper()
	if !slices.EqualFunc(s.Warnings, parts, strings.Contains) {
		t.Errorf("the warnings are %q, want %q", s.Warnings, parts)
	}
}

func runAndClose(t *testing.T, path string, o Options) (stop func()) {
	n := open(t, path, o)
	return start(t, func(ctx context.Context) error { return errors.Join(n.Run(ctx), n.Close()) })
}

func TestRuleCountsSurviveARestartUnlessTheRuleChanges(t *testing.T) {
	t.Parallel()
	uplink, devices, path := newSite(t), newSite(t), newPath(t)
	o := echoOptions(t)
	o.Broker, o.DeviceBroker = uplink.broker(), devices.broker()
	o.Messaging = Messaging{
		Subscriptions: []Subscription{{"valve/+", "a", "{1}"}, {"door", "a", "door"}, {"vlave/+", "a", "{1}"}},
		Public:        []string{"a"},
		Ignore:        []string{"valve/bridge"},
	}
	stop := runAndClose(t, path, o)
	awaitBrokers(t, path, "connected connected")

	const event = `{"specversion":"1.0","id":"1","source":"s","type":"t"}`
	devices.publish("valve/bridge", false, "1")
	devices.publish("valve/hall", false, event)
	devices.publish("valve/hall", false, event)
	devices.publish("valve/attic", false, `{"specversion":"9","id":"1","source":"s","type":"t"}`)
	devices.publish("door", false, "open")
	inbox := o.withDefaults().TopicRoot + "/v1/default/agents/a/inbox"
	uplink.publish(inbox, false, "1")

	valves := "valve/+ device matched 3/1/1 valve/attic"
	public := strings.Replace(inbox, "default", "+", 1) + " uplink matched 1/0/0 " + inbox
	awaitSetup(t, path, "the last messages", func(s *ops.Setup) bool {
		return s.Rules[1].Messages+s.Rules[3].Messages+s.Rules[4].Messages == 3
	})
	wantWarnings(t, awaitBrokers(t, path, "connected connected"), "vlave/+ for agent a has never matched", "1 input is a dead letter")
	stop()

	ignored := "valve/bridge device matched 1/0/0 valve/bridge"
	awaitRules(t, path, valves, "door device matched 1/0/0 door", "vlave/+ device never_matched 0/0/0", public, ignored)
	wantWarnings(t, awaitBrokers(t, path, "stopped stopped"), "node is stopped", "never matched", "dead letter")

	for _, run := range []string{"front", "door"} { // the old count does not come back
		o.Messaging.Subscriptions = []Subscription{{"valve/+", "a", "{1}"}, {"door", "a", run}}
		stop = runAndClose(t, path, o)
		awaitSetup(t, path, "the changed rule", func(s *ops.Setup) bool { return s.Rules[1].Run == run })
		stop()
		awaitRules(t, path, valves, "door device never_matched 0/0/0", public, ignored)
	}
}

func TestSetupFollowsASeparateRelayAndItsBrokers(t *testing.T) {
	t.Parallel()
	uplink, devices, path := newSite(t), newSite(t), newPath(t)
	o := echoOptions(t)
	n := open(t, path, o)
	start(t, n.Run)
	wantWarnings(t, awaitBrokers(t, path, ""), "No relay is running")

	devices.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
		if p.Type == mqtttest.Subscribe {
			return mqtttest.DenyFilters
		}
		return mqtttest.Pass
	})
	r := RelayOptions{Broker: uplink.broker(), DeviceBroker: devices.broker(), Logger: o.Logger}
	r.Messaging.Subscriptions = []Subscription{{"door", "ghost", ""}}
	stopRelay := start(t, func(ctx context.Context) error { return RunRelay(ctx, path, r) })
	awaitRules(t, path, "door device refused 0/0/0")
	wantWarnings(t, awaitBrokers(t, path, "connected not_receiving"),
		"device broker delivers no inputs", "refuses the subscription to door", "neither hosted nor routed")

	devices.OnPacket(nil)
	uplink.down()
	awaitBrokers(t, path, "disconnected connected")
	must(t, wait(t, n, send(t, n, Input{Agent: "a", Run: "r"})))
	s := awaitBrokers(t, path, "disconnected connected")
	if b := s.Brokers[0]; b.LastError == "" || b.Since == 0 || b.Pending == 0 || s.Brokers[1].Pending != 0 {
		t.Errorf("the brokers are %+v, want an error and a backlog at the uplink only", s.Brokers)
	}

	stopRelay()
	wantWarnings(t, awaitBrokers(t, path, "stopped stopped"), "No relay is running", "never matched", "neither hosted")

	// A killed relay leaves its name in the lock file.
	var holder string
	must(t, n.Store().Get(t.Context(), "SELECT holder FROM setup WHERE process = 'relay'", nil, &holder))
	must(t, os.WriteFile(path+".relay", []byte(holder+"\n"), 0o600))
	awaitBrokers(t, path, "stopped stopped")
}

func TestSetupOfAnOlderDatabaseHasItsAgents(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	db, err := sql.Open("sqlite", path+"?_pragma=synchronous(off)")
	must(t, err)
	for _, name := range []string{"node-12.sql", "node-12-rows.sql"} {
		text, err := os.ReadFile("../testdata/stored/schema/" + name)
		must(t, err)
		_, err = db.Exec(string(text))
		must(t, err)
	}
	_, err = db.Exec(fmt.Sprintf("PRAGMA application_id = %d; PRAGMA user_version = 12", sqlite.NodeSchema("", path).AppID))
	must(t, errors.Join(err, db.Close()))

	s := awaitBrokers(t, path, "")
	if s.Running || len(s.Agents) == 0 || !strings.Contains(s.Warnings[0], "started with this version") {
		t.Errorf("the setup is %+v", s)
	}
}

func TestSetupShowsAgentsSchedulesAndToolsOfAGoProgram(t *testing.T) {
	t.Parallel()
	path, o := newPath(t), echoOptions(t)
	o.Agents["down"] = agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{}, &agent.OutageError{Err: errors.New("GET /s3cret: connection refused")}
	})
	o.Routes = map[string]Route{"far": {Node: "n2"}}
	o.Schedules = []Schedule{{"@every 1000h", "a", "ended"}, {"CRON_TZ=Asia/Tokyo 0 9 29 2 *", "a", "leap"}}
	o.Tools = agent.Tools{"pay": &countingTool{}, "read": &countingTool{}, "ship": &countingTool{}}
	o.Calls = Calls{Approve: []string{"p*", "Ship", "refund"}, Idempotent: []string{"read"}}
	n := open(t, path, o)
	start(t, n.Run)
	must(t, wait(t, n, send(t, n, Input{Agent: "a", Run: "ended", Type: "done"})))
	send(t, n, Input{Agent: "down"})

	s := awaitSetup(t, path, "the outage and the ticks", func(s *ops.Setup) bool {
		return s.Agents[1].Cause != "" && s.Schedules[0].NextTick != 0 && s.Schedules[1].NextTick != 0
	})
	wantWarnings(t, s, "No relay", "Agent down is unavailable", "the run is done", "--approve refund matches no tool")

	got := fmt.Sprint(s.Agents, s.Tools, time.UnixMicro(int64(s.Schedules[1].NextTick)).UTC().Format(" Jan 2 15:04"))
	want := "[{a go  ready } {down go  unavailable connection refused} {far route node n2 routed }] " +
		"[{pay go  ready  [--approve p*] false} {read go  ready  [] true} {ship go  ready  [--approve Ship] false}] Feb 29 00:00"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestSetupNamesTheAgentsWhoseStepsFail(t *testing.T) {
	t.Parallel()
	path, o := newPath(t), echoOptions(t)
	o.Steps.MaxAttempts = 1
	o.Agents["broken"] = agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		return agent.Effects{}, &agent.Error{Code: agent.Code(s.Input.Type), Message: "no"}
	})
	o.Schedules = []Schedule{{"@every 1h", "broken", "paused"}}
	n := open(t, path, o)
	start(t, n.Run)
	send(t, n, Input{Agent: "broken", Run: "paused", Type: "retryable"})
	send(t, n, Input{Agent: "broken", Run: "one", Type: "terminal"})
	send(t, n, Input{Agent: "broken", Run: "two", Type: "terminal"})

	s := awaitSetup(t, path, "the failures and the tick", func(s *ops.Setup) bool {
		return s.Agents[1].Cause == "1 paused run, 2 dead letters" && s.Schedules[0].NextTick != 0
	})
	if a := s.Agents[0]; a.Cause != "" {
		t.Errorf("the working agent is %+v", a)
	}

	// The tick of a paused run does not come at its time, so a time in the past would mislead.
	must(t, n.Store().Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		const overdue = "UPDATE schedule SET last_us = last_us - ?, input = (SELECT min(id) FROM inbox)"
		_, _, err := tx.Exec(ctx, overdue, 10*time.Hour.Microseconds())
		return err
	}))
	awaitSetup(t, path, "no next tick", func(s *ops.Setup) bool { return s.Schedules[0].NextTick == 0 })
}

func TestSetupShowsSkippedStarts(t *testing.T) {
	t.Parallel()
	devices, path, o := newSite(t), newPath(t), echoOptions(t)
	o.Broker = devices.broker()
	o.Messaging.Subscriptions = []Subscription{{"bell", "a", "{start}"}, {"state", "a", "{listen}"}}
	o.Schedules = []Schedule{{"@every 100ms", "a", "{start}"}}

	stop := runAndClose(t, path, o)
	awaitBrokers(t, path, "connected")
	for _, topic := range []string{"state", "bell", "bell", "bell"} {
		devices.publish(topic, false, "1")
	}
	awaitRules(t, path, "bell uplink matched 3/0/0 bell", "state uplink matched 1/0/0 state")
	stop()

	runAndClose(t, path, o)
	awaitBrokers(t, path, "connected")
	s := awaitSetup(t, path, "the schedule names its run", func(s *ops.Setup) bool {
		return strings.Contains(s.Schedules[0].Cause, "skipped until run a-")
	})
	if notes := fmt.Sprint(s.Rules[0].Notes); !strings.Contains(notes, "starts were skipped") {
		t.Errorf("notes: %s", notes)
	}
}
