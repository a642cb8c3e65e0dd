package executor

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/record"
)

func TestDryStepValidatesEffects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			answer agent.Effects
			err    error
			hangs  bool
			said   string
			fails  string // expected error; "": none
		}{
			"effects":        {answer: agent.Effects{State: []byte("1"), Events: []agent.Event{{Type: "e"}}, Commands: []agent.Command{{Agent: "other", Run: "r", Type: "t"}}}},
			"terminal error": {err: &agent.Error{Code: agent.Terminal, Message: "what is that?"}, said: "what is that?"},
			"busy":           {err: &agent.Error{Code: agent.Busy}, said: "busy"},
			"failure":        {err: errors.New("broken"), fails: "broken"},
			"invalid topic":  {answer: agent.Effects{Messages: []agent.Message{{Topic: "a/#"}}}, fails: "messages[0].topic"},
			"no reply":       {hangs: true, fails: "no reply within 20ms"},
		} {
			limit := time.Minute
			if c.hangs {
				limit = 20 * time.Millisecond
			}
			dry, err := DryStep(t.Context(), agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				if s.Number != 1 || s.Attempt != 1 || string(s.State) != "null" || s.Input == nil || s.Input.Type != "message" || !strings.HasPrefix(s.Run, "doctor-") || s.Agent != "a" {
					t.Errorf("%s: the agent got an unexpected step: %+v", name, s)
				}
				if c.hangs {
					<-ctx.Done()
				}
				return c.answer, c.err
			}), "a", record.Topics{}, limit)
			switch {
			case c.fails != "":
				if err == nil || !strings.Contains(err.Error(), c.fails) {
					t.Errorf("%s: %v", name, err)
				}
			case err != nil || dry.Said != c.said || dry.Events != len(c.answer.Events) || dry.Commands != len(c.answer.Commands):
				t.Errorf("%s: %+v, %v", name, dry, err)
			}
		}
	})
}
