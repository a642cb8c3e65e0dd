package device_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/internal/units"
)

const testdata = "../../testdata/sdk"

func readJSON[T any](t *testing.T, name string) (v T) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(testdata, name))
	if err == nil {
		err = json.Unmarshal(content, &v)
	}
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// options has the options of app.devices as the shared files write them.
type options map[string]any

func (o options) with(changes options) options {
	merged := maps.Clone(o)
	maps.Copy(merged, changes)
	return merged
}

// errUntyped marks options that do not compile in Go, such as text as a duration.
var errUntyped = errors.New("an option has the wrong type")

type duration time.Duration

func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := units.ParseDuration(string(text))
	*d = duration(parsed)
	return err
}

// site is one device of the group d, and the agents that hold it.
type site struct {
	device string
	broken bool     // the tool fails
	called []string // the values that the tool has got
	alarms []string // the texts of device.unconfirmed
}

// app declares the devices with the type of their rest.
func (s *site) app(o options) (durable.App, error) {
	switch o["rest"].(type) {
	case bool:
		return typedApp[bool](s, o)
	case float64:
		return typedApp[float64](s, o)
	}
	return typedApp[string](s, o)
}

func typedApp[V string | bool | float64](s *site, given options) (durable.App, error) {
	o := struct {
		Devices                                 []string
		Command, Report, Field, Payload, Notify string
		Rest                                    *V
		Reads                                   any
		Retry, Travel                           duration
		ByHand                                  duration `json:"by_hand"`
		FlowDuration                            duration `json:"flow_duration"`
		OnChange                                bool     `json:"report_on_change"`
		CutOff                                  bool     `json:"cut_off"`
		Tolerance                               float64
	}{Devices: []string{s.device}, CutOff: true, FlowDuration: duration(10 * time.Minute)}
	if json.Unmarshal(jsonOf(given), &o) != nil {
		return nil, errUntyped
	}

	write := durable.NewTool("write", func(_ context.Context, c durable.DeviceCommand[V]) (_ struct{}, err error) {
		if s.called = append(s.called, fmt.Sprint(c.Value)); s.broken || c.Device != s.device {
			err = durable.Fail("no answer")
		}
		return struct{}{}, err
	})
	declared := durable.DeviceOptions[V]{
		Command: o.Command, Report: o.Report, Rest: o.Rest, Field: o.Field, Notify: o.Notify,
		Reads: readsOf[V](o.Reads), Payload: payloadOf[V](o.Payload), Tolerance: o.Tolerance,
		Retry: time.Duration(o.Retry), Travel: time.Duration(o.Travel), ByHand: time.Duration(o.ByHand),
		ReportOnChange: o.OnChange, NoCutOff: !o.CutOff,
	}
	if o.Command == "tool" {
		write = write.Idempotent()
	}
	if o.Command == "tool" || o.Command == "unsafe" {
		declared.Command, declared.Tool = "", write
	}
	devices := durable.NewDevices("d", o.Devices, declared)

	hold := func(method func(durable.Holder, string, V, time.Duration)) func(*struct{}, *durable.Step, []string) error {
		return func(_ *struct{}, step *durable.Step, words []string) error {
			d, err := units.ParseDuration(words[1])
			method(step, s.device, valueOf[V](words[0]), d)
			return err
		}
	}
	holder := durable.NewAgent("holder",
		durable.On("hold", hold(devices.Hold)),
		durable.On("lock", hold(devices.Lock)),
		durable.On("release", func(_ *struct{}, step *durable.Step, _ struct{}) error {
			devices.Release(step, s.device)
			return nil
		}))

	alarms := durable.NewAgent("alarms",
		durable.On("device.unconfirmed", func(_ *struct{}, step *durable.Step, notice durable.DeviceNotice) error {
			s.alarms = append(s.alarms, notice.Text)
			step.Emit("told", nil)
			return nil
		}))

	flow := durable.NewWorkflow("flow", func(w *durable.Workflow, end string) (_ struct{}, err error) {
		for range 2 {
			devices.Hold(w, s.device, valueOf[V]("ON"), time.Duration(o.FlowDuration))
		}
		if end == "wait" {
			end, err = durable.Receive[string](w, "resume", durable.Forever)
		}

		switch end {
		case "fail":
			err = durable.Fail("dry")
		case "bug":
			panic("a bug")
		}
		return struct{}{}, err
	})

	return durable.App{devices, write, holder.Unattended(), alarms, flow.Unattended()}, nil
}

func valueOf[V any](word string) (value V) {
	if json.Unmarshal([]byte(word), &value) != nil {
		_ = json.Unmarshal(jsonOf(word), &value)
	}
	return value
}

// readsOf returns the function that a name or a table stands for.
func readsOf[V any](reads any) func(string) (V, bool) {
	if reads == nil {
		return nil
	}

	return func(report string) (V, bool) {
		var members struct {
			State      string
			Brightness json.Number
			Relay      struct{ State string }
		}
		_ = json.Unmarshal([]byte(report), &members)

		table, _ := reads.(map[string]any)
		switch meaning, listed := table[report]; {
		case listed:
			return valueOf[V](fmt.Sprint(meaning)), meaning != nil
		case reads == "nested":
			report = members.Relay.State
		case reads == "brightness" && members.State == "ON":
			report = members.Brightness.String()
		case reads == "brightness":
			report = "0"
		case strings.HasPrefix(report, "["): // a table does not turn a list into a value
			report = ""
		}
		return valueOf[V](report), true
	}
}

func payloadOf[V any](name string) func(V, int) any {
	switch name {
	case "timed":
		return func(value V, seconds int) any {
			if any(value) == "BUG" {
				panic("a bug")
			}
			return fmt.Sprintf("%v/%d", value, seconds)
		}
	case "switch_set":
		return func(on V, seconds int) any {
			params := map[string]any{"id": 0, "on": on}
			if any(on) == true {
				params["toggle_after"] = seconds
			}
			return map[string]any{"id": 1, "src": "postrider", "method": "Switch.Set", "params": params}
		}
	}
	return nil
}
