package device

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"postrider/agent"
)

// The types of the inputs with which the rules call the functions of an app. docs/reference/apps.md describes them.
const (
	typeReads   = "postrider.device.reads"
	typePayload = "postrider.device.payload"
)

// App answers an input that calls a function for a device. It must return when ctx ends.
type App func(ctx context.Context, device string, call agent.Input) (agent.Effects, error)

// declaration is the member devices of an agent that an SDK declares.
type declaration struct {
	Names                        []string
	Command, Tool, Report, Field string
	Rest                         Value

	Words          [][2]Value // a reported value and its meaning
	Reads, Payload bool       // the app has that function

	ByHandMS       int64 `json:"by_hand_ms"`
	RetryMS        int64 `json:"retry_ms"`
	TravelMS       int64 `json:"travel_ms"`
	Tolerance      float64
	ReportOnChange bool `json:"report_on_change"`
	CutOff         bool `json:"cut_off"`

	Notify   string
	Notified []string
}

// ParseGroup reads and checks what an SDK has declared for the devices of an agent.
func ParseGroup(name string, declared json.RawMessage, app App, log *slog.Logger) (*Group, error) {
	d := declaration{RetryMS: 5000, CutOff: true}
	if err := decodeJSON(declared, &d); err != nil {
		return nil, err
	}
	if d.RetryMS == 0 {
		return nil, errors.New("retry_ms must not be 0")
	}

	g := &Group{
		Name: name, Devices: slices.Compact(slices.Sorted(slices.Values(d.Names))),
		Command: d.Command, Tool: d.Tool, Report: d.Report, Field: d.Field, AutoOff: d.Payload,
		ByHand: durationOf(d.ByHandMS), Retry: durationOf(d.RetryMS), Travel: durationOf(d.TravelMS),
		ReportOnChange: d.ReportOnChange, CutOff: d.CutOff, Tolerance: d.Tolerance,
		Notify: d.Notify, Notified: d.Notified, Log: log,
	}
	if d.Reads {
		g.Reads = app.reads
	}
	if d.Payload || d.Tool != "" {
		g.Payload = app.payload
	}

	var err error
	if g.Rest, err = optionalValue("rest", d.Rest); err != nil {
		return nil, err
	}
	for _, pair := range d.Words {
		var w Word
		if w.Reported, err = ValueOf("a key of reads", pair[0]); err != nil {
			continue // no report has that value
		}
		if w.Meaning, err = optionalValue("a value of reads", pair[1]); err != nil {
			return nil, err
		}
		g.Words = append(g.Words, w)
	}
	return g, g.Check()
}

// durationOf shortens what is longer than any option can be, because that means the same to a device.
func durationOf(ms int64) time.Duration {
	return time.Duration(max(min(ms, longestOption.Milliseconds()), -1)) * time.Millisecond
}

func optionalValue(what string, v any) (Value, error) {
	if v == nil {
		return nil, nil
	}
	return ValueOf(what, v)
}

// reads gets the report's meaning as the state of the reply.
func (app App) reads(ctx context.Context, device string, report json.RawMessage) (any, error) {
	reply, err := app(ctx, device, agent.Input{Type: typeReads, Data: report})
	if err != nil {
		return nil, err
	}
	if reply.State == nil || string(reply.State) == "null" {
		return nil, nil
	}
	return reply.State, nil
}

// payload gets the command as the one message or the one call of the reply.
func (app App) payload(ctx context.Context, device string, v Value, seconds int) ([]byte, error) {
	data := jsonOf(map[string]any{"device": device, "value": v, "seconds": seconds})
	reply, err := app(ctx, device, agent.Input{Type: typePayload, Data: data})
	switch {
	case err != nil:
		return nil, err
	case len(reply.Messages) == 1:
		return reply.Messages[0].Payload, nil
	case len(reply.Calls) == 1:
		return reply.Calls[0].Args, nil
	}
	return nil, fmt.Errorf("the reply to %s has no message and no call", typePayload)
}
