package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/internal/host/kind"
)

func checkAgent(ctx context.Context, d doctorFlags, agent string) finding {
	name, _, _ := strings.Cut(kind.Redact(agent), "=")
	check := "agent " + name
	if name, kindName, path, err := kind.ParseSpec(agent); err == nil && kindName == "llm" {
		return checkModel(ctx, d, name, path)
	}
	dry, err := dryRunAgent(ctx, agent, d.Topics, d.StepTimeout)
	switch {
	case err != nil:
		f := failedCheck(check, err)
		if _, usage := errors.AsType[*usageError](err); f.hint == "" && !usage {
			f.hint = "the test input has the data null, which the agent may not expect; see docs/reference/agent-protocol.md for the agent protocol"
		}
		return f
	case dry.Said != "":
		return finding{check, stateWarn, fmt.Sprintf("responds, but rejected the test input (type message, data null): %s", dry.Said), "ignore this if the agent is meant to reject that input"}
	}
	return finding{check, stateOK, fmt.Sprintf("completed a step in %s; events: %d, commands: %d, messages: %d", dry.Took.Truncate(time.Millisecond)+time.Millisecond, dry.Events, dry.Commands, dry.Messages), ""}
}
