package device_test

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/durable"
)

// request returns a step of the device's run.
func request(state json.RawMessage, typ, data string) agent.Step {
	return agent.Step{
		Tenant: "default", Agent: "d", OriginalName: deviceRun, Now: epoch, State: state,
		Input: &agent.Input{Type: typ, Data: json.RawMessage(data), Source: "cli", Origin: agent.Origin{Admin: true}},
	}
}

func deviceAgent(t *testing.T, o options) agent.Agent {
	s := newScenario(t, o)
	s.act("boot")
	return s.player.app.Agents["d"]
}

func take(t *testing.T, a agent.Agent, r agent.Step) agent.Effects {
	t.Helper()
	out, err := a.Step(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func equalJSON(a, b json.RawMessage) bool {
	return reflect.DeepEqual(valueOf[any](string(a)), valueOf[any](string(b)))
}

func TestStoredStatesOpenWhole(t *testing.T) {
	type stored struct {
		Options options
		Now     time.Time
		State   json.RawMessage
	}
	for _, s := range readJSON[[]stored](t, "device-states.json") {
		r := request(s.State, "release", "null")
		r.Now, r.Input.From = s.Now, &agent.Sender{Run: "nobody"}

		if out := take(t, deviceAgent(t, s.Options), r); !equalJSON(out.State, s.State) || len(out.Messages) > 0 {
			t.Errorf("got %d messages and the state %s, want %s", len(out.Messages), out.State, s.State)
		}
	}
}

func TestCommandOfAHoldExpiresSoon(t *testing.T) {
	d := deviceAgent(t, nil)
	for duration, want := range map[string]time.Duration{`1.5`: 1500 * time.Millisecond, `"1h"`: 5 * time.Second} {
		held := take(t, d, request(nil, "hold", `{"value":"ON","duration":`+duration+`}`))
		timer := request(held.State, "repeat", "null")
		timer.Input.From = &agent.Sender{Run: timer.Run}
		timer.Input.Source = "timer"
		repeated := take(t, d, timer)
		if held.Messages[0].ExpiresIn != want || repeated.Messages[0].ExpiresIn != want {
			t.Errorf("%s: got %+v and %+v, want an expiry of %v", duration, held.Messages, repeated.Messages, want)
		}
	}
}

func TestQueuedHoldAgesAlthoughTheClockWasSetBack(t *testing.T) {
	r := request(nil, "hold", `{"value":"ON","duration":"1m","until":"2031-01-01T00:00:00Z"}`)
	r.Late = time.Minute

	out := take(t, deviceAgent(t, nil), r)
	want := durable.DeviceNotice{
		Devices: "d", Device: "Bed 2", Value: "ON", Text: "d Bed 2 was not held at ON (late)", Reason: "late",
	}
	if string(out.Messages[0].Payload) != "OFF" || !equalJSON(out.Events[0].Data, jsonOf(want)) {
		t.Errorf("got the command %s and the notice %s", out.Messages[0].Payload, out.Events[0].Data)
	}
}

func TestReplacedCallIsCancelledAndConfirmsNothing(t *testing.T) {
	d := deviceAgent(t, options{"command": "tool"})
	held := take(t, d, request(nil, "hold", `{"value":"ON","duration":"1m"}`))

	release := request(held.State, "release", "null")
	release.Number = 2
	released := take(t, d, release)

	id := held.Calls[0].ID
	answered := take(t, d, request(released.State, agent.TypeCallResult, `{"id":"`+id+`","tool":"write","status":"ok"}`))
	if !reflect.DeepEqual(released.CancelCalls, []string{id}) || !strings.Contains(string(answered.State), `"awaiting":true`) {
		t.Errorf("cancelled %q, and the state is %s", released.CancelCalls, answered.State)
	}
}

func TestInvalidInputsAreRefused(t *testing.T) {
	d := deviceAgent(t, options{"rest": 0.0})
	otherTenant, otherRun := request(nil, "release", "null"), request(nil, "release", "null")
	otherTenant.Tenant, otherRun.OriginalName = "other", "d-Bed 3"
	binary := request(nil, "mqtt.message", `{"topic":"d/Bed 2","base64":"/w=="}`)
	binary.Input.Source = "mqtt:d/Bed 2"

	for _, c := range []struct {
		request agent.Step
		want    string
	}{
		{otherTenant, "in the tenant default"},
		{otherRun, "d-Bed 3 is not a declared device"},
		{binary, "the report is binary"},
		{request(nil, "hold", `null`), "a hold needs data"},
		{request(nil, "hold", `{"value":[1],"duration":"1h"}`), "a hold needs data"},
		{request(nil, "hold", `{"value":1,"duration":"-1h"}`), "a hold needs data"},
		{request(nil, "hold", `{"value":1,"duration":1e30}`), "a hold needs data"},
		{request(nil, "hold", `{"value":1,"duration":"1h","until":"2031-01-01T00:00:00"}`), "a hold needs data"},
		{request(nil, "hold", `{"value":"ON","duration":"1h"}`), "ON is not a value of the type float64"},
		{request(nil, "hold", `{"value":1,"duration":"1h","lock":true}`), "a lock on d must be at its rest 0, not at 1"},
	} {
		_, err := d.Step(t.Context(), c.request)
		e, ok := errors.AsType[*agent.Error](err)
		if !ok || e.Code != agent.Terminal || !strings.Contains(e.Message+e.Detail, c.want) {
			t.Errorf("%s: got %#v, want a refusal with %q", c.request.Input.Data, err, c.want)
		}
	}
}

func TestMisusePausesTheRunAndNamesTheLine(t *testing.T) {
	d := durable.NewDevices("d", []string{"2"}, durable.DeviceOptions[int64]{Command: "d/set", Report: "d", Rest: new(int64(0))})
	for want, misuse := range map[string]func(durable.Holder){
		`d has no device "3"; it has \["2"\]`:   func(h durable.Holder) { d.Hold(h, "3", 1, time.Hour) },
		`d has no device ""`:                    func(h durable.Holder) { d.Release(h, "") },
		`a lock on d must be at its rest 0`:     func(h durable.Holder) { d.Lock(h, "2", 1, time.Hour) },
		`every hold ends`:                       func(h durable.Holder) { d.Hold(h, "2", 1, durable.Forever) },
		`the value must be a number below 2\^5`: func(h durable.Holder) { d.Hold(h, "2", 1<<53+1, time.Hour) },
		`devices belong to the tenant default`:  func(h durable.Holder) { d.Hold(h, "2", 1, time.Hour) },
	} {
		app, err := durable.App{
			d,
			durable.NewAgent("handler", durable.On("start", func(_ *struct{}, s *durable.Step, _ struct{}) error {
				misuse(s)
				return nil
			})),
			durable.NewWorkflow("workflow", func(w *durable.Workflow, _ struct{}) (int, error) {
				misuse(w)
				return 0, nil
			}),
		}.Build(nil)
		if err != nil {
			t.Fatal(err)
		}

		for _, name := range []string{"handler", "workflow"} {
			r := request(json.RawMessage("null"), "start", "null")
			if r.Agent = name; strings.Contains(want, "tenant") {
				r.Tenant = "other"
			}

			_, err := app.Agents[name].Step(t.Context(), r)
			e, ok := errors.AsType[*agent.Error](err)
			if !ok || e.Code != agent.Pause || !regexp.MustCompile(`^steps_test\.go:\d+: `+want).MatchString(e.Message) {
				t.Errorf("%s: got %v, want a pause with %s", name, err, want)
			}
		}
	}
}

func TestDeclarationErrorsNameTheCause(t *testing.T) {
	type opts = durable.DeviceOptions[float64]
	tool := durable.NewTool("set", func(context.Context, durable.DeviceCommand[float64]) (struct{}, error) {
		return struct{}{}, nil
	})
	nothing, zero := func(float64, int) any { return nil }, new(0.0)

	for _, c := range []struct {
		options opts
		listed  durable.App
		want    string
	}{
		{opts{}, nil, "set either Command"},
		{opts{Command: "c", Tool: tool}, nil, "set either Command"},
		{opts{Command: "c", Report: "r", Rest: new(math.NaN())}, nil, "the option Rest must be .* not NaN"},
		{opts{Command: "c", Report: "r", Tolerance: math.NaN()}, nil, "Tolerance must be"},
		{opts{Command: "c", Report: "r", Retry: 5}, nil, "Retry must be between 100ms and 10 years, not 5ns"},
		{opts{Command: "c", Report: "r", ByHand: durable.Forever}, nil, "ByHand must be between"},
		{opts{Command: "c", Report: "r", Travel: -time.Second}, nil, "Travel must be between"},
		{opts{Command: "c", Report: "r", AutoOff: true}, nil, "AutoOff is for a tool"},
		{opts{Command: "c", Report: "r", Rest: zero, Payload: nothing}, nil, "cannot command 2 to 0: .*returned nil"},
		{opts{Command: "$c", Report: "r"}, nil, `Command gives the invalid topic "\$c"`},
		{opts{Command: "c", Report: "r", Notify: "d"}, nil, "Notify must name"},
		{opts{Tool: tool, Rest: zero, Payload: nothing}, nil, "Payload is for a topic"},
		{opts{Tool: tool.Idempotent(), Rest: zero}, nil, "the App must list it as idempotent"},
		{opts{Tool: tool, Rest: zero}, durable.App{tool.Idempotent().Approve()}, "without approval"},
	} {
		_, err := append(c.listed, durable.NewDevices("d", []string{"2"}, c.options)).Build(nil)
		if err == nil || !regexp.MustCompile("^the devices d.*"+c.want).MatchString(err.Error()) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}
