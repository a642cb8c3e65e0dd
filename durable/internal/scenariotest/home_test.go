package scenariotest

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"postrider/durable"
	"postrider/node"
)

type stateless = struct{}

// newHome is the twin of testdata/sdk/python/home.py. Version 2 has a schedule and a connect input.
func newHome(version int, _ logFunc) durable.App {
	app := append(limits(), room(), device())
	if version == 1 {
		return app
	}

	return append(app, durable.NewAgent("clock",
		durable.OnConnect("Front Door", func(_ *stateless, s *durable.Step) error {
			s.Publish(durable.Message{Topic: "home/" + s.Name + "/get", Payload: ""})
			s.Done()
			return nil
		}),
		durable.OnSchedule("CRON_TZ=Europe/Berlin  @every 100ms", "Wall Clock", func(_ *stateless, s *durable.Step, _ any) error {
			s.Emit("tick", s.Name)
			s.Done()
			return nil
		}),
	))
}

// handle adapts a handler that has no state and cannot fail.
func handle[In any](f func(*durable.Step, In)) func(*stateless, *durable.Step, In) error {
	return func(_ *stateless, s *durable.Step, in In) error {
		f(s, in)
		return nil
	}
}

func room() durable.Declaration {
	return durable.NewAgent("room",
		durable.OnTopic(durable.Topic{Filter: "home/+/motion", Run: "{1}"}, handle(func(s *durable.Step, _ any) {
			s.Publish(durable.Message{Topic: "home/" + s.Name + "/lamp", Payload: "ON"})
			s.Timer("off", 50*time.Millisecond, nil)
		})),
		durable.On("off", handle(func(s *durable.Step, _ none) {
			s.Publish(durable.Message{Topic: "home/" + s.Name + "/lamp", Payload: "OFF"})
			s.Emit("off", []string{node.RunName(s.Name), "timer"}) // a Step does not have the input's source
		})),
		durable.On("leave", handle(func(s *durable.Step, other string) {
			s.Timer("off", 0, nil)
			s.Send(durable.Command{Agent: "room", Run: other, Type: "off", Delay: 50 * time.Millisecond})
		})),
		durable.On("close", handle(func(s *durable.Step, _ none) {
			s.Timer("off", 50*time.Millisecond, nil)
			s.Done()
		})),
	)
}

func device() durable.Declaration {
	type report struct {
		TempF   float64 `json:"tempf"`
		Battery *int    `json:"battery"`
	}
	onReport := handle(func(s *durable.Step, r report) { s.Emit("report", []any{r.TempF, cmp.Or(r.Battery, new(100))}) })
	topic := func(name string) durable.Topic { return durable.Topic{Filter: "device/" + name} }

	return durable.NewAgent("device",
		durable.OnTopic(topic("raw"), handle(func(s *durable.Step, data []byte) { s.Emit("raw", data) })),
		durable.On("hot", handle(func(s *durable.Step, data json.RawMessage) { s.Emit("event", data) })),
		durable.OnTopic(topic("text"), handle(func(s *durable.Step, text string) { s.Emit("text", text) })),
		durable.OnTopic(topic("bytes"), handle(func(s *durable.Step, b []byte) { s.Emit("bytes", hex.EncodeToString(b)) })),
		durable.OnTopic(topic("number"), handle(func(s *durable.Step, n *float64) { s.Emit("number", n) })),
		durable.OnTopic(topic("report"), onReport),
		durable.On("report", onReport),
	)
}

type fillArgs struct {
	Size int    `json:"size"`
	Text string `json:"text"`
}

func limits() durable.App {
	fill := durable.NewTool("fill", func(_ context.Context, a fillArgs) (string, error) {
		return a.Text + strings.Repeat("x", max(0, a.Size-len(a.Text))), nil
	})
	missing := durable.NodeTool[none, string]("missing")

	type state struct {
		Text string `json:"text"`
	}
	onResult := func(_ *state, s *durable.Step, _ string, err error) error {
		s.Emit("result", statusOf(err))
		return nil
	}
	onMake := func(b *state, s *durable.Step, order [4]any) error {
		effect, name, size, count := order[0], order[1].(string), integer(order[2]), integer(order[3])
		text := strings.Repeat("é", size/2) + strings.Repeat("x", size%2)
		for range count {
			switch effect {
			case "event":
				s.Emit(name, text)
			case "subject": // an event of package durable has none
			case "message":
				s.Publish(durable.Message{Topic: name, Payload: text})
			case "command":
				s.Send(durable.Command{Agent: "bulk", Run: name, Type: "end", Data: text})
			case "call":
				size, _ := strconv.Atoi(name)
				fill.Request(s, fillArgs{size, text})
			default:
				b.Text = text
			}
		}
		return nil
	}

	return durable.App{
		fill,
		durable.NewWorkflow("large", func(w *workflow, size int) (string, error) { return fill.Call(w, fillArgs{Size: size}) }),
		durable.NewAgent("bulk", durable.On("make", onMake), durable.OnResult(fill, onResult), durable.OnResult(missing, onResult),
			durable.On("hurry", func(_ *state, s *durable.Step, _ none) error {
				s.Send(durable.Command{Agent: "bulk", Run: s.Name, Type: "end"})
				missing.Request(s, nil)
				return nil
			}),
			durable.On("end", func(_ *state, s *durable.Step, _ any) error {
				s.Done()
				return nil
			}),
		).Unattended(),
	}
}
