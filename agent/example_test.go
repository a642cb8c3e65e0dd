package agent_test

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"postrider/agent"
)

// An agent only returns effects, so a test can call it without a node or a broker.
func ExampleFunc() {
	thermostat := agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		var celsius float64
		if err := json.Unmarshal(s.Input.Data, &celsius); err != nil {
			// A retry would not help, so make the input a dead letter.
			return agent.Effects{}, &agent.Error{Code: agent.Terminal, Message: "not a temperature"}
		}
		effects := agent.Effects{State: s.Input.Data}
		if celsius < 18 {
			effects.Messages = []agent.Message{{Topic: "heater/set", Payload: []byte("ON"), ExpiresIn: time.Minute}}
		}
		return effects, nil
	})

	for _, data := range []string{`16.5`, `"warm"`} {
		effects, err := thermostat.Step(context.Background(), agent.Step{Input: &agent.Input{Data: []byte(data)}})
		if err != nil {
			fmt.Println(err)
		}
		for _, m := range effects.Messages {
			fmt.Printf("%s %s\n", m.Topic, m.Payload)
		}
	}
	// Output:
	// heater/set ON
	// agent says terminal: not a temperature
}
