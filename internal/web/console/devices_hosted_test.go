package console_test

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/executor/query"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// garden has valves on topics, a relay that a tool switches, a dimmer without rest, and an agent that locks valve 1.
func garden(names ...string) durable.App {
	valves := durable.NewDevices("valve", names, durable.DeviceOptions[string]{
		Command: "valves/{}/set", Report: "valves/{}", Rest: new("CLOSE"), Retry: time.Hour,
	})
	gpio := durable.NewTool("gpio", func(context.Context, durable.DeviceCommand[bool]) (struct{}, error) {
		return struct{}{}, nil
	})

	return durable.App{
		valves, gpio.Idempotent(),
		durable.NewDevices("relay", []string{"1"}, durable.DeviceOptions[bool]{Tool: gpio, Rest: new(false)}),
		durable.NewDevices("dimmer", []string{"1"}, durable.DeviceOptions[int]{Command: "dimmers/{}/set", Report: "dimmers/{}"}),
		durable.NewAgent("rain", durable.On("lock", func(_ *struct{}, s *durable.Step, hours int) error {
			valves.Lock(s, "1", "CLOSE", time.Duration(hours)*time.Hour)
			return nil
		})),
	}
}

func withApp(t testing.TB, o *node.Options, app durable.App) {
	declared, err := app.Build(o.Logger)
	if err == nil {
		*o, err = declared.AddTo(*o)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// newGarden starts a node with its own broker, and waits until valve 1 has confirmed its rest.
func newGarden(t *testing.T, change func(*node.Options)) *site {
	s := newSite(t, func(o *node.Options) {
		o.Broker.URL = mqtttest.StartBroker(t).URL()
		change(o)
		withApp(t, o, garden("1"))
	})
	s.await("/devices?q=valve", "no answer yet")
	s.report("valve-1", "CLOSE", false)
	s.awaitStatus("valve-1", "ok")
	return s
}

func (s *site) input(agent, run, typ, data string) {
	s.t.Helper()
	sent, err := s.Send(s.t.Context(), node.Input{Agent: agent, Run: run, Type: typ, Data: []byte(data)})
	must(s.t, err)
	must(s.t, s.Wait(s.t.Context(), sent))
}

func (s *site) report(run, value string, retained bool) {
	s.t.Helper()
	agent, _, _ := strings.Cut(run, "-")
	s.input(agent, run, ingress.TypeRaw, fmt.Sprintf(`{"topic":"t","text":%q,"retained":%t}`, value, retained))
}

func (s *site) awaitStatus(run, want string) {
	s.t.Helper()
	testkit.Eventually(s.t, run+" to be "+want, func() bool {
		return strings.Join(s.get("/devices?q="+run).column("Status"), ",") == want
	})
}

func (s *site) awaitNo(path, text string) {
	s.t.Helper()
	testkit.Eventually(s.t, path+" to lose "+text, func() bool { return !strings.Contains(textOf(s.get(path).root), text) })
}

func TestDevicesShowTheOutageOfTheirBroker(t *testing.T) {
	for _, name := range []string{"The broker", "The device broker"} {
		t.Run(name, func(t *testing.T) {
			broker := mqtttest.StartBroker(t)
			s := newGarden(t, func(o *node.Options) {
				if name == "The broker" {
					o.Broker.URL = broker.URL()
				} else {
					o.DeviceBroker.URL = broker.URL()
				}
			})
			s.awaitStatus("relay-1", "ok")

			broker.Down()
			cause := name + " is not connected"
			s.await("/devices", "2 devices cannot be reached. "+cause+" (since 2").wantText("last report").
				wantColumn("Device", "dimmer-1", "valve-1", "relay-1").
				wantColumn("Status", "unreachable"+cause+".", "unreachable"+cause+".", "ok")
			s.get("/runs/default/valve-1").wantText("Statusunreachable" + cause + ".Wanted")
			s.await("/", cause).wantText("2 devices cannot be reached").wantNoText("Nothing needs attention")

			must(t, broker.Up())
			s.awaitNo("/devices", "cannot be reached")
			s.awaitNo("/", "cannot be reached")
		})
	}
}

func TestOutageOfTheUplinkLeavesDevicesOK(t *testing.T) {
	uplink := mqtttest.StartBroker(t)
	s := newGarden(t, func(o *node.Options) {
		o.Broker.URL = uplink.URL()
		o.DeviceBroker.URL = mqtttest.StartBroker(t).URL()
	})

	uplink.Down()
	s.await("/setup", "The uplink broker is not connected")
	s.get("/devices?q=valve").wantColumn("Status", "ok").wantNoText("cannot be reached")
}

func TestAgeIsThatOfTheLastLiveReport(t *testing.T) {
	s := newGarden(t, func(*node.Options) {})
	s.await("/devices?q=dimmer", "noneno report yet")
	s.get("/devices?q=relay").wantColumn("Reported", "none")

	s.report("dimmer-1", "40", true)
	s.get("/devices?q=dimmer").wantColumn("Reported", "40no report yet, only a retained message of unknown age")

	reportTime := func() string {
		return attribute(elements(s.get("/devices?q=valve").wantText("CLOSElast report").root, "time")[0], "datetime")
	}
	first := reportTime()
	testkit.Eventually(t, "a later report to have a later time", func() bool {
		s.report("valve-1", "CLOSE", false)
		return reportTime() > first
	})

	live := reportTime()
	s.report("valve-1", "CLOSE", true)
	s.input("valve", "valve-1", "release", "null")
	s.get("/runs/default/valve-1").wantText(", then a retained message of unknown age")
	if got := reportTime(); got != live {
		t.Errorf("the last report is from %s, want %s", got, live)
	}

	for range 200 {
		s.input("valve", "valve-1", "release", "null")
	}
	s.get("/devices?q=valve").wantText("CLOSEno report since at least 2").wantNoText("retained")
}

func TestReportThatRetentionHasRemovedHasNoAge(t *testing.T) {
	s := newGarden(t, func(*node.Options) {})
	s.input("valve", "valve-1", "release", "null")
	must(t, s.Store().Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error { // as retention does
		_, _, err := tx.Exec(ctx, "UPDATE run SET oldest = (SELECT head_step FROM branch WHERE id = live) WHERE name = 'valve-1'")
		return err
	}))

	s.get("/devices?q=valve").wantColumn("Reported", "CLOSEno report in the steps that retention has kept")
}

func TestUnlockEndsOnlyTheLockThatItNames(t *testing.T) {
	s := newGarden(t, func(*node.Options) {})
	const page = "/devices?q=valve"
	lockFor := func(run, hours string) {
		before := s.show("valve-1").Step
		s.input("rain", run, "lock", hours)
		testkit.Eventually(t, "the lock", func() bool { return s.show("valve-1").Step > before })
	}

	lockFor("frost", "1")
	lockFor("rain", "1")
	stale := s.get(page).wantText("This ends the lock of rain", "This ends the lock of frost")
	lockFor("rain", "2")
	stale.submit("Unlock").wantStatus(409).wantText("has been replaced since the page was loaded")

	fresh := s.get(page).wantText("locked by rain")
	fresh.submit("Unlock").wantText("The lock ends")
	s.awaitNo(page, "locked by rain")
	fresh.submit("Unlock").wantText("The lock ends", "locked by frost")

	s.get(page).wantText("keeps all locks").wantNoText("rewind").submit("Lock at rest", "duration", "1h")
	s.await(page, "locked by an operator").submit("End the holds")
	s.awaitStatus("valve-1", "ok")
	s.get(page).wantText("locked by frost").submit("Unlock")
	s.awaitNo(page, "locked by an operator")

	dead, _, err := query.Inputs(t.Context(), s.Store(), query.InputFilter{States: []string{query.InputDead}, Limit: 1})
	if len(dead) > 0 || err != nil {
		t.Errorf("the dead letters are %v, with the error %v", dead, err)
	}
}

func TestPauseOfADeviceIsALockUntilResume(t *testing.T) {
	s := newGarden(t, func(*node.Options) {})
	const page = "/runs/default/valve-1"

	s.get(page).wantText("until you resume it").wantNoText("Cancel by force").submit("Pause").wantText("locked at rest")
	s.await(page, "CLOSE locked by a pauseuntil it is resumedResume").wantNoText("Pause…").wantNoText("Unlock").
		submit("Resume").wantText("The pause ends")
	s.awaitNo(page, "locked by")

	s.get(page).follow("Rewind to the start").wantText("keeps the locks that it has now").wantNoText("Redeliver them")

	s.await("/runs/default/dimmer-1", "End the holds").wantNoText("Pause…")
	s.do("POST", "/runs/default/dimmer-1/pause", url.Values{}).wantText("The holds end")
	s.do("POST", page+"/force-cancel", url.Values{}).wantText("The holds end").wantNoText("failed")
}
