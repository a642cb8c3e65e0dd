package device_test

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/internal/setup"
	"postrider/node"
)

type position string

var valves = durable.NewDevices("valve", []string{"2"}, durable.DeviceOptions[position]{
	Command: "valves/{}/set", Report: "valves/{}", Rest: new(position("CLOSE")), Notify: "alarms",
})

var garden = durable.App{
	valves,
	durable.NewWorkflow("soak", func(w *durable.Workflow, minutes int) (struct{}, error) {
		valves.Hold(w, "2", "OPEN", time.Duration(minutes)*time.Minute)
		return struct{}{}, w.Sleep(time.Hour)
	}),
	durable.NewAgent("rain", durable.On("raining", func(_ *struct{}, s *durable.Step, raining bool) error {
		if raining {
			valves.Lock(s, "2", "CLOSE", 6*time.Hour)
		} else {
			valves.Release(s, "2")
		}
		return nil
	})),
	durable.NewAgent("alarms", durable.On("device.unconfirmed", func(_ *struct{}, s *durable.Step, n durable.DeviceNotice) error {
		s.Publish(durable.Message{Topic: "notify", Payload: n.Text})
		return nil
	})),
}

// bed is the node of garden.
type bed struct {
	*durabletest.Node
	app  durable.App
	seen int
}

// inGarden starts a test while a run of soak holds the valve open for ten minutes.
func inGarden(t *testing.T, test func(*bed)) {
	durabletest.Test(t, garden, func(_ *testing.T, n *durabletest.Node) {
		b := &bed{Node: n}
		b.answer("CLOSE")
		b.Send("soak", "s", "start", 10)
		b.answer("OPEN")
		test(b)
	})
}

// want checks the messages since its last call.
func (b *bed) want(messages ...string) {
	b.T.Helper()
	all := b.Messages()
	if got := all[b.seen:]; !slices.Equal(got, messages) {
		b.T.Fatalf("got the messages %q, want %q", got, messages)
	}
	b.seen = len(all)
}

// answer expects one command, and reports its value.
func (b *bed) answer(value string) {
	b.T.Helper()
	b.want("valves/2/set " + value)
	b.Publish("valves/2", value)
}

func TestHoldOutlastsARestartAndEndsInTime(t *testing.T) {
	inGarden(t, func(b *bed) {
		deadline := time.Now().Add(10 * time.Minute)
		b.Stop()
		b.Advance(4 * time.Minute)
		b.Deploy(garden)
		b.answer("OPEN")

		b.Advance(time.Until(deadline) - time.Millisecond)
		b.want()
		b.Advance(time.Millisecond)
		b.answer("CLOSE")
		b.Advance(24 * time.Hour)
		b.want()
	})
}

func TestCancelledWorkflowReleasesItsHold(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.Cancel("s")
		b.answer("CLOSE")
	})
}

func TestLockOutranksANewerHold(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.Send("rain", "rain", "raining", true)
		b.answer("CLOSE")
		b.Send("soak", "later", "start", 30)
		b.Advance(20 * time.Minute)
		b.want()

		b.Send("rain", "rain", "raining", false)
		b.answer("OPEN")
	})
}

func TestSilentDeviceIsReportedOnce(t *testing.T) {
	inGarden(t, func(b *bed) {
		const command = "valves/2/set CLOSE"
		b.Advance(10*time.Minute + 30*time.Second)
		b.want(command, command, command, "notify valve 2 has not confirmed CLOSE")
		b.Advance(5 * time.Minute)
		b.want(command, command, command, command)

		b.Publish("valves/2", "CLOSE")
		want := []string{"device.unconfirmed", "device.unconfirmed", "device.confirmed"}
		if got := b.Events(); !slices.Equal(got, want) {
			b.T.Errorf("got the events %q, want %q", got, want)
		}
	})
}

func TestSetupReportHasTheDevices(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.Operate(func(ctx context.Context, s *node.Store) error {
			stored, err := setup.ReadNode(ctx, s)
			want := &setup.Devices{Runs: []string{"valve-2"}, Rest: []byte(`"CLOSE"`), Hosted: true}
			if got := stored.Report.DevicesOf("valve"); !reflect.DeepEqual(got, want) || stored.Report.DevicesOf("rain") != nil {
				b.T.Errorf("got the devices %+v, want %+v", got, want)
			}
			return err
		})
	})
}

func TestToolIsRepeatedUntilItSucceeds(t *testing.T) {
	var calls []string
	set := durable.NewTool("set", func(_ context.Context, c durable.DeviceCommand[int]) (_ struct{}, err error) {
		if calls = append(calls, fmt.Sprint(time.Now().UTC().Format(time.TimeOnly), c)); len(calls) == 3 {
			err = &durable.Failure{Text: "the bus is busy", Final: true}
		}
		return struct{}{}, err
	}).Idempotent()
	pumps := durable.NewDevices("pump", []string{"Deep Well"}, durable.DeviceOptions[int]{Tool: set, AutoOff: true, Rest: new(0)})

	durabletest.Test(t, durable.App{pumps, set}, func(t *testing.T, n *durabletest.Node) {
		n.Send("pump", "pump-Deep Well", "hold", map[string]any{"value": "1", "duration": "1m"})
		n.Advance(time.Hour)

		want := []string{
			"00:00:00{Deep Well 0 0}", "00:00:00{Deep Well 1 60}", "00:01:00{Deep Well 0 0}", "00:01:05{Deep Well 0 0}",
		}
		if !slices.Equal(calls, want) {
			t.Errorf("got the calls %q, want %q", calls, want)
		}
	})
}

func TestDeviceWithoutRestReturnsToItsRetainedReport(t *testing.T) {
	radiators := durable.NewDevices("radiator", []string{"Study"}, durable.DeviceOptions[float64]{
		Command: "z/{}/set", Report: "z/{}", Field: "target",
	})

	inGarden(t, func(b *bed) {
		b.Retain("z/Study", `{"target":19.5}`)
		b.Deploy(append(durable.App{radiators}, garden...))
		b.answer("OPEN")

		b.Send("radiator", "radiator-Study", "hold", map[string]any{"value": 5, "duration": "1m"})
		b.Publish("z/Study", `{"target":5.0}`)
		b.Advance(time.Minute)
		b.want(`z/Study/set {"target":5}`, `z/Study/set {"target":19.5}`)
	})
}
