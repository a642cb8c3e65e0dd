package console_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/setup"
	"postrider/internal/trait"
	"postrider/node"
)

// valves stands for devices whose rules are those of an SDK of 0.6.0, and which need no broker.
// An input of the type "state" sets its state.
type valves struct{ setup.Devices }

func (v valves) Traits() trait.Set { return trait.Set{Devices: &v.Devices} }

func (valves) Step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Cancelled && s.Run == "hangs" {
		<-ctx.Done()
		return agent.Effects{}, ctx.Err()
	}

	effects := agent.Effects{State: s.State, Cancellable: true}
	switch s.Input.Type {
	case "state":
		effects.State = s.Input.Data
	case "done":
		effects.Next = agent.Done
	case "retryable":
		return effects, &agent.Error{Code: agent.Retryable, Message: "the app has failed"}
	}
	return effects, nil
}

const (
	until         = `"until":"2100-01-02T03:04:05.000006+00:00"`
	operatorsLock = `{"holder":"an operator","value":0,"lock":true,` + until + `}`
)

func lockable(runs ...string) setup.Devices {
	return setup.Devices{Runs: runs, Rest: json.RawMessage("0")}
}

func newDeviceSite(t *testing.T, declared setup.Devices) *site {
	s := newSite(t, func(o *node.Options) { o.Agents["valve"] = valves{declared} })
	s.await("/runs", "Devices")
	return s
}

func (s *site) setDevice(run, state string) {
	s.t.Helper()
	sent, err := s.Send(s.t.Context(), node.Input{Agent: "valve", Run: run, Type: "state", Data: []byte(state)})
	must(s.t, err)
	must(s.t, s.Wait(s.t.Context(), sent))
}

// stopDevice sends an input of the type retryable, which pauses the run, or done, which ends it.
func (s *site) stopDevice(run, typ string) {
	s.t.Helper()
	sent, err := s.Send(s.t.Context(), node.Input{Agent: "valve", Run: run, Type: typ})
	must(s.t, err)
	_ = s.Wait(s.t.Context(), sent) // it may be meant to fail
}

// wantFromConsole checks the types and data of the inputs that the console has stored for a run.
func (s *site) wantFromConsole(run string, want ...string) {
	s.t.Helper()
	inputs, _, err := query.Inputs(s.t.Context(), s.Store(),
		query.InputFilter{Tenant: "default", Run: record.ResolveRun(run), States: query.InputStates, Limit: 100})
	must(s.t, err)

	var got []string
	for _, listed := range inputs {
		in, err := query.ReadInput(s.t.Context(), s.Store(), listed.Row)
		must(s.t, err)
		if in.Source == "console" {
			got = append(got, in.Type+" "+string(in.Data))
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the console has sent %q to %s, want %q", got, run, want)
	}
}

func (p *page) wantColumn(heading string, want ...string) *page {
	p.t.Helper()
	if got := p.column(heading); !slices.Equal(got, want) {
		p.t.Errorf("the column %s has %q, want %q", heading, got, want)
	}
	return p
}

func TestNodeWithoutDevicesHasNoPageOfThem(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Agents["valve"] = valves{lockable()} })
	s.await("/setup", "valve").wantNoText("Devices")
	s.get("/devices").wantStatus(404)
}

func TestDevicesShowTheirValuesAsWritten(t *testing.T) {
	s := newDeviceSite(t, lockable("valve-Living Room", "valve-2", "valve-3", "valve-4"))
	s.setDevice("valve-Living Room", `{"wanted":"\u00d6FFNEN","reported":"null","awaiting":true}`)
	s.setDevice("valve-2", `{"wanted":0,"reported":false}`)
	s.setDevice("valve-3", `{"wanted":22.50,"reported":9007199254740993}`)
	s.setDevice("valve-4", `{"wanted":null,"reported":null,"holds":[],"by_hand":null}`)

	s.get("/").follow("Devices").wantNoText("There is a problem").
		wantColumn("Device", "valve-Living Room", "valve-2", "valve-3", "valve-4").
		wantColumn("Wanted", "ÖFFNEN", "0", "22.50", "none").
		wantColumn("Reported", "null", "false", "9007199254740993", "none").
		wantColumn("Status", "no answer yet", "ok", "ok", "ok").
		follow("valve-Living Room").wantText("WantedÖFFNEN")
}

func TestHoldsThatOutrankOthersAreShownFirst(t *testing.T) {
	s := newDeviceSite(t, lockable("valve-2"))
	holds := []string{operatorsLock, `{"holder":"window","value":0,"lock":true,` + until + `}`}
	for i := len(holds); i < 256; i++ {
		holds = append(holds, fmt.Sprintf(`{"holder":"soak-%d","value":1,%s}`, i, until))
	}
	s.setDevice("valve-2", `{"holds":[`+strings.Join(holds, ",")+`],"by_hand":{"holder":"by hand","value":2,`+until+`}}`)

	const end = "until 2100-01-02 03:04:05"
	p := s.get("/devices").wantText("2 set by hand"+end+"0 locked by an operator"+end+"Unlock…",
		"Unlock0 locked by window"+end+"1 held by soak-255"+end+"253 more")
	if p.find("a", "an operator") != nil || attribute(p.mustFind("a", "window"), "href") != "/runs/default/window" {
		t.Error("only a holder that is a run must be a link")
	}
	p.follow("253 more").wantText("held by soak-2until", "held by soak-255until")
}

func TestDevicesWithAProblemComeFirst(t *testing.T) {
	s := newDeviceSite(t, lockable("fine", "silent", "dry", "paused", "ended", "taken", "missing", "garbled", "null"))
	for _, run := range []string{"fine", "paused", "ended"} {
		s.setDevice(run, "{}")
	}
	s.setDevice("silent", `{"awaiting":true,"unconfirmed":true}`)
	s.setDevice("dry", `{"cut_off":true}`)
	s.setDevice("garbled", `{"holds":7}`)
	s.setDevice("null", `{"holds":[null]}`)
	s.send("taken", "t", `{"wanted":"not the device's"}`)
	s.stopDevice("paused", "retryable")
	s.stopDevice("ended", "done")
	s.await("/runs/default/paused", "This run is paused")
	s.await("/runs/default/ended", "This run has ended")

	const unwatched = "not watchedNothing watches this device: "
	s.get("/devices").wantText("There is a problem with 8 of 9 devices.").wantNoText("not the device's").
		wantColumn("Device", "silent", "dry", "paused", "ended", "taken", "missing", "garbled", "null", "fine").
		wantColumn("Status",
			"unconfirmedIt has not confirmed the wanted value.",
			"cut offIt has returned to rest by itself, and stays there until its holds end.",
			unwatched+"its run is paused.", unwatched+"its run has ended.", unwatched+"its run belongs to the agent a.",
			unwatched+"it has no run yet.", unwatched+"its state cannot be read.", unwatched+"its state cannot be read.", "ok")
}

func TestDeviceWithAPendingActionIsNotOK(t *testing.T) {
	s := newDeviceSite(t, lockable("hangs"))
	s.setDevice("hangs", `{"reported":2}`)
	s.do("POST", "/runs/default/hangs/end-holds", url.Values{})

	s.get("/devices").wantColumn("Reported", "2").
		wantColumn("Status", "action pendingAn operator's action takes effect in the next step of its run.")
}

func TestManyDevicesArePagedAndSearched(t *testing.T) {
	var runs []string
	for i := range 70 {
		runs = append(runs, fmt.Sprintf("valve-Bed %02d", i))
	}
	s := newDeviceSite(t, lockable(runs...))
	s.setDevice(runs[0], "{}")

	s.get("/devices").wantColumn("Device", runs[1:51]...).
		follow("Next page").wantColumn("Device", append(slices.Clone(runs[51:]), runs[0])...).wantNoText("Next page")
	s.get("/devices?skip=9223372036854775807").wantText("No device matches")

	s.setDevice(runs[0], `{"wanted":1}`)
	s.get("/devices?q=bed+00").wantColumn("Wanted", "1")
}

func TestLockAndUnlockSendOneInputEach(t *testing.T) {
	const run = "valve-Living Room"
	s := newDeviceSite(t, lockable(run))

	p := s.get("/devices").wantText("switch the power off for repairs").wantNoText("Unlock")
	for range 2 {
		p.submit("Lock at rest", "duration", " 1.5 d").wantText("The lock begins")
	}
	if got := s.show(record.ResolveRun(run)).OriginalName; got != run {
		t.Errorf("the lock has created a run with the original name %q", got)
	}

	s.setDevice(run, `{"holds":[{"holder":"an operator",`+until+`},{"holder":"window","lock":true,`+until+`}]}`)
	s.get("/devices").wantNoText("Unlock")
	s.setDevice(run, `{"holds":[`+operatorsLock+`]}`)
	s.get("/devices").submit("Unlock").wantText("The lock ends")

	s.wantFromConsole(run, `hold {"value":0,"duration":"1d12h","lock":true}`, "release null")
}

func TestLockNeedsAUsableDuration(t *testing.T) {
	s := newDeviceSite(t, lockable("valve-2"))
	s.setDevice("valve-2", "{}")

	p := s.get("/devices")
	for typed, want := range map[string]string{
		"": "a duration such as", "30": "without a unit", "2 hours": "unknown unit",
		"0": "from 1s to 365d", "-1h": "from 1s to 365d", "1ms": "from 1s to 365d", "366d": "from 1s to 365d",
	} {
		p.submit("Lock at rest", "duration", typed).wantStatus(400).wantText(want)
	}
	s.wantFromConsole("valve-2")
}

func TestLockNeedsARest(t *testing.T) {
	s := newDeviceSite(t, setup.Devices{Runs: []string{"valve-2"}})
	s.setDevice("valve-2", "{}")

	s.get("/devices").wantText("End the holds").wantNoText("Lock at rest")
	s.do("POST", "/runs/default/valve-2/lock", url.Values{"duration": {"1h"}}).wantStatus(409).wantText("a lock needs")
	s.wantFromConsole("valve-2")
}

func TestStoppedDeviceRunQueuesNoAction(t *testing.T) {
	s := newDeviceSite(t, lockable("paused", "ended"))
	stale := map[string]*page{}
	for run, typ := range map[string]string{"paused": "retryable", "ended": "done"} {
		s.setDevice(run, `{"holds":[`+operatorsLock+`]}`)
		stale[run] = s.get("/devices?q=" + run)
		s.stopDevice(run, typ)
	}

	s.await("/runs/default/paused", "Resume").wantText("End the holds").wantNoText("Lock at rest").wantNoText("Unlock")
	stale["paused"].submit("Lock at rest", "duration", "1h").wantStatus(409).wantText("its run is paused")
	stale["paused"].submit("Unlock").wantStatus(409).wantText("its run is paused")
	s.wantFromConsole("paused")

	s.await("/runs/default/ended", "Reopen").wantNoText("End the holds")
	stale["ended"].submit("Lock at rest", "duration", "1h").wantStatus(409).wantText("its run has ended")
	stale["ended"].submit("Unlock").wantStatus(409).wantText("its run has ended")
	stale["ended"].submit("End the holds").wantStatus(409).wantText("has ended")
	s.wantFromConsole("ended")
}

func TestDeviceActionsReachNoOtherRun(t *testing.T) {
	s := newDeviceSite(t, lockable("taken", "valve-2"))
	s.send("taken", "t", "1")
	s.send("other", "t", "1")

	for _, action := range []string{"end-holds", "lock", "unlock"} {
		form := url.Values{"duration": {"1h"}}
		s.do("POST", "/runs/default/taken/"+action, form).wantStatus(409).wantText("belongs to the agent a")
		s.do("POST", "/runs/default/other/"+action, form).wantStatus(404).wantText("No device is declared")
		s.do("POST", "/runs/acme/valve-2/"+action, form).wantStatus(404)
	}
	s.get("/runs/default/taken").wantText("Cancel by force").wantNoText("Lock at rest")
	s.get("/runs/default/taken/rewind?to=0").wantText("Redeliver them").wantNoText("ends the holds")
}

func TestDeviceRunOffersItsOwnActions(t *testing.T) {
	s := newDeviceSite(t, lockable("valve-2"))
	s.setDevice("valve-2", "{}")
	s.setDevice("valve-2", "{}")
	s.get("/runs/default/valve-2").wantNoText("Rewind").follow("Open step").follow("Previous").wantNoText("Rewind")

	p := s.get("/runs/default/valve-2").wantText("Lock at rest", "keeps an operator's lock").
		wantNoText("Pause…").wantNoText("Cancel by force").wantNoText("Cancel the run")
	for range 2 {
		p.submit("End the holds", "reason", "flooded").wantText("The holds end")
	}

	s.await("/runs/default/valve-2", agent.TypeCancel)
	s.get("/audit").wantColumn("Action", "cancel").wantText("flooded")
}
