package scenariotest

import (
	"cmp"
	"context"
	"errors"
	"time"

	"postrider/durable"
)

// newGarden is the twin of testdata/sdk/python/garden.py. Version 2 has another match, version 3 has lost a listen filter,
// and version 4 has a schedule.
func newGarden(version int, log logFunc) durable.App {
	prime := durable.NewTool("prime", func(context.Context, struct{}) (none, error) {
		log("prime")
		return nil, nil
	}).Approve()

	wanted := "OPEN"
	if version == 2 {
		wanted = "ON"
	}
	valve := durable.NewWorkflow("valve", func(w *workflow, timeout string) (none, error) {
		return nil, openValve(w, wanted, duration(timeout))
	}).Unattended()
	if version != 3 {
		valve = valve.Listen("valves/+/state")
	}

	hourly := durable.NewWorkflow("hourly", func(w *workflow, tick object) (none, error) {
		seen(w, []any{tick["missed"], int(w.Late().Seconds())})
		return nil, w.Sleep(90 * time.Minute)
	})
	if version == 4 {
		hourly = hourly.OnSchedule("@every  1h")
	}

	return durable.App{
		prime, valve, hourly,
		durable.NewWorkflow("meter", func(w *workflow, variant string) (any, error) {
			return readMeters(w, prime, variant)
		}).Listen("meters/#").Listen("meters/+").Unattended(),
		durable.NewWorkflow("tap", tap).OnTopic("taps/+", time.Minute).OnTopic("taps/#", time.Minute).Listen("taps/+").NoOverlap(),
		durable.NewWorkflow("bell", func(w *workflow, _ struct{}) (none, error) {
			seen(w, w.Topic())
			return nil, w.Sleep(time.Hour)
		}).OnTopic("bell", 0).Overlap(),
	}
}

func seen(w *workflow, payload any) { w.Publish(durable.Message{Topic: "seen", Payload: payload}) }

// message waits for any message that matches a filter.
func message[T any](w *workflow, filter string, timeout time.Duration) (any, error) {
	_, payload, err := durable.ReceiveMessage[T](w, filter, timeout, nil)
	return payload, err
}

func openValve(w *workflow, wanted string, timeout time.Duration) error {
	base := "valves/" + w.Name()
	w.Status("opening")
	w.Undo().Publish(durable.Message{Topic: base + "/set", Payload: "CLOSE"})
	w.Publish(durable.Message{Topic: base + "/set", Payload: "OPEN"})

	switch _, _, err := durable.ReceiveMessage(w, base+"/state", timeout, func(_, state string) bool { return state == wanted }); {
	case err == nil:
		w.Status("open")
	case errors.Is(err, durable.ErrTimeout):
		w.Status("alarm")
	default:
		return err
	}
	return await(w, "end")
}

func readMeters(w *workflow, prime durable.Tool[struct{}, none], variant string) (any, error) {
	type reading struct {
		Liters int    `json:"liters"`
		Unit   string `json:"unit,omitempty"`
	}

	switch variant {
	case "both":
		return gather(w,
			func() (any, error) {
				_, r, err := durable.ReceiveMessage[reading](w, "meters/1", durable.Forever, nil)
				return reading{r.Liters, cmp.Or(r.Unit, "l")}, err
			},
			func() (any, error) { return message[any](w, "meters/+", durable.Forever) })
	case "text":
		topic, text, err := durable.ReceiveMessage(w, "meters/+", durable.Forever, func(topic, _ string) bool {
			return topic != "meters/1"
		})
		return []string{topic, text}, err
	}

	next := func() (any, error) { return message[any](w, "meters/1", durable.Forever) }
	early := durable.Go(w, next)
	if _, err := prime.Call(w, struct{}{}); err != nil || variant == "never" {
		return nil, err
	}
	if variant == "bug" {
		w.Status(0)
		panic("bug")
	}

	first, err := early.Wait()
	if err != nil {
		return nil, err
	}
	second, err := next()
	return []any{first, second}, err
}

func tap(w *workflow, liters int) (none, error) {
	if seen(w, []any{w.Topic(), liters}); liters < 0 {
		return nil, w.Restart(-liters)
	}

	payload, err := message[any](w, cmp.Or(w.Topic(), "taps/manual"), time.Hour)
	if err == nil {
		seen(w, payload)
	}
	return nil, err
}
