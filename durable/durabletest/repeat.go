package durabletest

import (
	"context"

	"postrider/agent"
)

type steps struct{}

func (*steps) watch(a agent.Agent) agent.Agent { return a }

func (*steps) repeat(context.Context, func(string) bool) []string { return nil }
