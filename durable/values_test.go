package durable_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/node"
)

type Parcel struct {
	ID string `json:"id"`
}

// WeighedParcel is Parcel in a later version of the app.
type WeighedParcel struct {
	ID    string `json:"id"`
	Grams int    `json:"grams"`
}

func wantDead(n *Node, parts ...string) {
	n.T.Helper()
	dead := n.DeadLetters()
	if !slices.EqualFunc(dead, parts, strings.Contains) {
		n.T.Fatalf("dead letters: %q\nwant %q", dead, parts)
	}
}

// parcelApp has the type P wherever an app stores a value.
func parcelApp[P any]() durable.App {
	post := durable.NewTool("post", func(_ context.Context, p P) (P, error) { return p, nil })
	return durable.App{
		post.Approve(),
		durable.NewWorkflow("w", func(w *W, start P) (P, error) {
			received, err := durable.Receive[P](w, "parcel", durable.Forever)
			if err != nil {
				return start, err
			}
			read, _ := durable.Run(w, "read", start, func(context.Context, P) (P, error) { return received, nil })
			return post.Call(w, read)
		}),
		durable.NewAgent("depot",
			durable.On("store", func(stored *P, s *durable.Step, p P) error {
				*stored = p
				s.Timer("due", time.Hour, p)
				return nil
			}),
			durable.On("due", func(stored *P, s *durable.Step, p P) error {
				s.Emit("due", []P{*stored, p})
				return nil
			})),
	}
}

func TestMissingFieldIsRefusedOnlyInANewInput(t *testing.T) {
	durabletest.Test(t, parcelApp[Parcel](), func(t *testing.T, n *Node) {
		n.Send("w", "r", "start", map[string]any{"id": "a", "unknown": 1})
		n.Send("w", "r", "parcel", none{})
		n.Send("w", "r", "parcel", Parcel{"b"})
		n.Send("depot", "d", "store", Parcel{"c"})

		n.Deploy(parcelApp[WeighedParcel]())
		n.Send("w", "new", "start", Parcel{"d"})
		n.Send("depot", "d", "store", Parcel{"e"})
		wantDead(n, "the field id is missing", "the field grams is missing", "the field grams is missing")

		n.Approve("post")
		n.Advance(time.Hour)
		want(n, `done; calls [post]; result {"id":"b","grams":0}`)
		if got := fmt.Sprint(n.EventData("due")); got != `[[{"id":"c","grams":0},{"id":"c","grams":0}]]` {
			t.Error(got)
		}
	})
}

func TestEarlyInputWithAMissingFieldIsSkippedInEveryReplay(t *testing.T) {
	durabletest.Test(t, parcelApp[Parcel](), func(t *testing.T, n *Node) {
		n.Send("w", "r", "parcel", none{})
		n.Send("w", "r", "parcel", Parcel{"valid"})
		n.Send("w", "r", "start", Parcel{"a"})
		n.Approve("post")
		want(n, `result {"id":"valid"}`, "[workflow.input_rejected workflow.done]")
	})
}

func TestSelectGivesAnInputToTheCaseThatItFits(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		var light Parcel
		var heavy WeighedParcel
		var note string
		typ, err := durable.Select(w, time.Hour, durable.Case("parcel", &heavy, nil), durable.Case("note", &note, nil),
			durable.Case("parcel", &light, func(p Parcel) bool { return p.ID != "other" }))
		if err == nil {
			err = w.Sleep(time.Second)
		}
		return fmt.Sprint(typ, light, heavy), err
	}), func(t *testing.T, n *Node) {
		n.Send("w", "r", "parcel", Parcel{"other"})
		n.Send("w", "r", "parcel", Parcel{"a"})
		n.Advance(time.Second)
		want(n, `result "parcel{a} { 0}"`, "[workflow.unread workflow.done]")
	})
}

func TestModelsArgumentsAreCheckedBeforeTheApproval(t *testing.T) {
	app := func(post durable.Declaration) durable.App {
		return appOf(func(w *W, _ none) (string, error) {
			var errs []string
			for _, args := range []string{`{"id":`, `{}`, `{"id":"a"}`} {
				_, err := durable.NodeTool[json.RawMessage, any]("post").Call(w, []byte(args))
				errs = append(errs, fmt.Sprint(err))
			}
			return strings.Join(errs, "|"), nil
		}, post)
	}

	start(t, app(parcelApp[Parcel]()[0]), func(t *testing.T, n *Node) {
		n.Deploy(app(parcelApp[WeighedParcel]()[0]))
		n.Approve("post")
		want(n, "done; calls [post]", "not valid JSON|invalid arguments: the field id is missing|<nil>")
	})
}

func TestRawJSONKeepsItsBytesInAReplay(t *testing.T) {
	const raw = "{ \"price\": 1.50,\n \"tag\": \"<b>\" }"
	durabletest.Test(t, durable.App{durable.NewWorkflow("w", func(w *W, data json.RawMessage) (none, error) {
		w.Publish(durable.Message{Topic: "before", Payload: string(data)})
		err := w.Sleep(time.Second)
		w.Publish(durable.Message{Topic: "after", Payload: data})
		return none{}, err
	}).OnTopic("in", 0).NoOverlap()}, func(t *testing.T, n *Node) {
		n.Publish("in", raw)
		n.Advance(time.Second)
		if got := n.Messages(); !slices.Equal(got, []string{"before " + raw, "after " + raw}) {
			t.Errorf("%q", got)
		}
	})
}

func TestPayloadOfAStringIsUnchanged(t *testing.T) {
	type word string
	payloads := []string{"ON", " 21.50\n", `"quoted"`, "\ufeff{}", "\xff\x00", "null", ""}
	start(t, durable.App{durable.NewWorkflow("w", func(w *W, _ none) (none, error) {
		for range payloads {
			_, payload, err := durable.ReceiveMessage[word](w, "in", durable.Forever, nil)
			if err != nil {
				return none{}, err
			}
			w.Undo().Publish(durable.Message{Topic: "out", Payload: payload})
		}
		return none{}, durable.Fail("over")
	}).Listen("in")}, func(t *testing.T, n *Node) {
		var echoes []string
		for _, payload := range payloads {
			n.Publish("in", payload)
			echoes = slices.Insert(echoes, 0, "out "+payload)
		}
		if got := n.Messages(); !slices.Equal(got, echoes) {
			t.Errorf("%q", got)
		}
	})
}

func TestOversizedResultIsUncertain(t *testing.T) {
	huge := charge.Fake(func(context.Context, int) (string, error) { return strings.Repeat("x", 20<<20), nil })
	start(t, appOf(order, huge), func(t *testing.T, n *Node) {
		n.Operate(func(ctx context.Context, s *node.Store) error {
			calls, err := query.Calls(ctx, s, query.CallFilter{Statuses: []string{"uncertain"}})
			if len(calls) != 1 {
				t.Errorf("uncertain calls: %v", calls)
			}
			return err
		})
		want(n, "idle")
		n.Resolve("charge", "charged")
	})
}

func TestDeclarationErrorsNameTheirCause(t *testing.T) {
	type hidden struct{ visits int }
	handle := func(*none, *durable.Step, none) error { return nil }
	flow := durable.NewWorkflow("w", order)

	for want, app := range map[string]durable.App{
		"the agent a: the field visits": {durable.NewAgent("a", durable.On("x", func(h *hidden, _ *durable.Step, _ none) error {
			h.visits++
			return nil
		}))},
		"the workflow w: the field visits":  {durable.NewWorkflow("w", func(*W, []hidden) (int, error) { return 0, nil })},
		"the tool t: a value of the type":   {durable.NewTool("t", func(context.Context, int) (error, error) { return nil, nil })},
		"the tool charge is declared twice": {charge, charge.Approve(), flow},
		"the agent w is declared twice":     {flow, flow},
		"leave a NodeTool out":              {durable.NodeTool[int, int]("t"), flow},
		"is nil":                            {nil},
		"has no handler":                    {durable.NewAgent[none]("a")},
		"two handlers for x":                {durable.NewAgent("a", durable.On("x", handle), durable.On("x", handle))},
		`subscription of w to "a/#/b"`:      {flow.Listen("a/#/b")},
		"has Overlap":                       {flow.Overlap()},
		"need the same run": {durable.NewAgent("a",
			durable.OnTopic(durable.Topic{Filter: "a/+", Run: "{1}"}, handle), durable.OnTopic(durable.Topic{Filter: "a/b"}, handle))},
	} {
		if _, err := app.Open(t.Context(), "", node.Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestInvalidCallDoesNotTakeThePlaceOfACancelledOne(t *testing.T) {
	call := func(w *W, args string) (any, error) {
		return durable.NodeTool[json.RawMessage, any]("charge").Call(w, []byte(args))
	}

	start(t, appOf(func(w *W, _ none) (string, error) {
		cancelled := durable.Go(w, func() (any, error) {
			_ = w.Sleep(time.Hour)
			return call(w, "1")
		})
		cancelled.Cancel()
		_, first := cancelled.Wait()
		_, second := call(w, "true")
		return fmt.Sprint(first, "|", second), w.Sleep(time.Second)
	}), func(t *testing.T, n *Node) {
		n.Advance(time.Second)
		want(n, "done; calls []", "the branch was cancelled|invalid arguments")
	})
}

func TestNameThatIsCutWithinACharacterMatchesInAReplay(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		return durable.Run(w, "find "+"Köln"[:2], 0, func(context.Context, int) (string, error) { return "found", nil })
	}), func(t *testing.T, n *Node) { want(n, `done; calls []; result "found"`) })
}

// relayApp posts the parcel of a message.
func relayApp[P any]() durable.App {
	post := durable.NewTool("post", func(_ context.Context, p P) (P, error) {
		<-time.After(time.Second)
		return p, nil
	})
	return durable.App{post, durable.NewWorkflow("w", func(w *W, _ none) (P, error) {
		_, parcel, err := durable.ReceiveMessage[P](w, "in", durable.Forever, nil)
		if err != nil {
			return parcel, err
		}
		return post.Call(w, parcel)
	}).Listen("in")}
}

func TestRecordedMessageAndPendingResultMayLackAField(t *testing.T) {
	start(t, relayApp[Parcel](), func(t *testing.T, n *Node) {
		n.Publish("in", `{"id":"a"}`)
		n.Operate(func(ctx context.Context, s *node.Store) error {
			_, err := admin.Pause(ctx, s, "default", "r", "")
			return err
		})
		n.Advance(time.Minute)
		want(n, "paused; calls [post]")

		n.Deploy(relayApp[WeighedParcel]())
		n.Resume("r")
		want(n, `done; calls [post]; result {"id":"a","grams":0}`)
	})
}
