package durabletest

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/durable"
)

// valveApp has the valve "Back Yard", which the input hold of the agent user holds for ten minutes.
func valveApp[V string | float64 | bool](o durable.DeviceOptions[V]) durable.App {
	o.Command = "valves/{}/set"
	o.Report = "valves/{}"
	valves := durable.NewDevices("valve", []string{"Back Yard"}, o)

	return durable.App{valves, durable.NewAgent("user", durable.On("hold", func(_ *struct{}, s *durable.Step, value V) error {
		valves.Hold(s, "Back Yard", value, 10*time.Minute)
		return nil
	}))}
}

type valveOptions = durable.DeviceOptions[string]

func (d *Device) want(value string, events ...string) {
	d.n.T.Helper()
	if got := d.n.Events(); d.Value() != value || !slices.Equal(got, events) {
		d.n.T.Fatalf("the device has %s after the events %q, want %s after %q", d.Value(), got, value, events)
	}
}

func TestWeekOfWateringTakesFewSteps(t *testing.T) {
	Test(t, valveApp(valveOptions{Rest: new("CLOSE")}), func(t *testing.T, n *Node) {
		valve := n.Play("valve", "Back Yard", PlayOptions{})
		for range 7 {
			n.Send("user", "u", "hold", "OPEN")
			valve.want("OPEN")
			n.Advance(24 * time.Hour)
			valve.want("CLOSE")
		}

		if got := n.Show("valve-Back Yard").Step; got != 2+7*4 {
			t.Errorf("the valve has taken %d steps", got)
		}
	})
}

func TestOfflineDeviceMissesCommandsAndReportsWhenItReturns(t *testing.T) {
	app := valveApp(valveOptions{Rest: new("CLOSE")})
	Test(t, app, func(_ *testing.T, n *Node) {
		valve := n.Play("valve", "Back Yard", PlayOptions{})
		n.Send("user", "u", "hold", "OPEN")
		valve.Offline()
		n.Advance(11 * time.Minute)
		valve.want("OPEN", "device.unconfirmed")

		n.Stop()
		valve.Online()
		n.Deploy(app)
		if events := n.Events(); valve.Value() != "CLOSE" || events[len(events)-1] != "device.confirmed" {
			n.T.Errorf("the valve has %s after the events %q", valve.Value(), events)
		}
	})
}

func TestChangeByItselfIsReportedOnlyWhileOnline(t *testing.T) {
	Test(t, valveApp(valveOptions{Rest: new("CLOSE")}), func(_ *testing.T, n *Node) {
		valve := n.Play("valve", "Back Yard", PlayOptions{})
		n.Send("user", "u", "hold", "OPEN")
		valve.Offline()
		valve.Set("CLOSE")
		valve.want("CLOSE")
		valve.Online()
		valve.want("CLOSE", "device.cut_off")

		valve.Set("OPEN")
		n.Advance(5 * time.Second)
		valve.want("CLOSE", "device.cut_off")
	})
}

func TestReportsHaveTheDeclaredForm(t *testing.T) {
	upper := func(report string) (string, bool) { return strings.ToUpper(report), report == strings.ToLower(report) }
	lower := func(value string) any { return strings.ToLower(value) }
	timer := func(_ string, seconds int) any { return seconds }

	for name, c := range map[string]struct {
		app         durable.App
		played      PlayOptions
		held        any
		during, end string
	}{
		"field":   {valveApp(durable.DeviceOptions[bool]{Field: "state", Rest: new(false)}), PlayOptions{}, true, "true", "false"},
		"reads":   {valveApp(valveOptions{Reads: upper, Rest: new("CLOSE")}), PlayOptions{Reports: lower}, "OPEN", "OPEN", "CLOSE"},
		"payload": {valveApp(valveOptions{Payload: timer, Rest: new("CLOSE")}), PlayOptions{}, "OPEN", "OPEN", "CLOSE"},
		"no rest": {valveApp(durable.DeviceOptions[float64]{}), PlayOptions{Value: 0}, 22.5, "22.5", "0"},
	} {
		t.Run(name, func(t *testing.T) {
			Test(t, c.app, func(_ *testing.T, n *Node) {
				valve := n.Play("valve", "Back Yard", c.played)
				n.Send("user", "u", "hold", c.held)
				valve.want(c.during)
				n.Advance(time.Hour)
				valve.want(c.end)
			})
		})
	}
}

func TestReportOnChangeLeavesARepeatedCommandUnanswered(t *testing.T) {
	for onChange, want := range map[bool]int64{false: 4, true: 3} {
		Test(t, valveApp(valveOptions{Rest: new("CLOSE"), ReportOnChange: onChange}), func(t *testing.T, n *Node) {
			n.Play("valve", "Back Yard", PlayOptions{})
			n.Reconnect()
			if got := n.Show("valve-Back Yard").Step; got != want {
				t.Errorf("with ReportOnChange %t, the valve has taken %d steps, want %d", onChange, got, want)
			}
		})
	}
}

func TestPlayGuessesNothing(t *testing.T) {
	pin := durable.NewTool("pin", func(context.Context, durable.DeviceCommand[int]) (struct{}, error) { return struct{}{}, nil })
	app := append(valveApp(valveOptions{}), pin.Idempotent(),
		durable.NewDevices("relay", []string{"1"}, durable.DeviceOptions[int]{Tool: pin, Rest: new(0)}),
		durable.NewDevices("lamp", []string{"1"}, valveOptions{
			Command: "lamp/set", Report: "lamp", Rest: new("OFF"), Reads: func(s string) (string, bool) { return s, true },
		}))

	Test(t, app, func(t *testing.T, n *Node) {
		wantError := func(devices, name string, o PlayOptions, want string) {
			if _, err := n.newDevice(devices, name, o); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("playing %s %s gives %v, want %q", devices, name, err, want)
			}
		}
		wantError("user", "1", PlayOptions{}, "no devices with the name user")
		wantError("valve", "1", PlayOptions{}, "no such device")
		wantError("valve", "Back Yard", PlayOptions{}, "needs a Value")
		wantError("relay", "1", PlayOptions{}, "the tool pin is the device")
		wantError("lamp", "1", PlayOptions{}, "needs the inverse as Reports")

		n.Play("valve", "Back Yard", PlayOptions{Value: "CLOSE"})
		wantError("valve", "Back Yard", PlayOptions{Value: "CLOSE"}, "already plays")
	})
}
