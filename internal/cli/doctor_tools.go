package cli

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"postrider/agent"
	"postrider/internal/tool"
)

// checkTools checks the tools without calling them. It returns them for the checks of the agents, which must end before
// closeTools is called.
func (a *app) checkTools(ctx context.Context, d doctorFlags) (tools agent.Tools, found []finding, closeTools func()) {
	d.Tools.HiddenEnv = keyVariables(d.Agents)
	tools, problems := tool.Inspect(d.Tools)
	for _, p := range problems {
		f := failedCheck(p.Subject, p.Err)
		if p.Warning {
			f.state = stateWarn
		}
		found = append(found, f)
	}
	keys := slices.Sorted(maps.Keys(tools))
	checked := make([]finding, len(keys))
	var each sync.WaitGroup
	for i, key := range keys {
		each.Go(func() { checked[i] = checkTool(ctx, key, tools[key].(tool.Checker)) })
	}
	each.Wait()
	return tools, append(found, checked...), func() {
		for _, t := range tools {
			if closer, ok := t.(interface{ Close(context.Context) error }); ok {
				each.Go(func() { _ = closer.Close(ctx) }) // the findings are complete
			}
		}
		each.Wait()
	}
}

func checkTool(ctx context.Context, key string, t tool.Checker) finding {
	check, hint := "tool "+key, "check that the service is running at this address; a node would wait for it"
	if server, ok := strings.CutSuffix(key, ".*"); ok {
		check, hint = "mcp "+server, "check the server's command and env, or its URL and headers; a node would keep retrying it"
	}
	detail, err := t.Check(ctx)
	switch {
	case err == nil:
		return finding{check, stateOK, detail, ""}
	case errors.Is(err, tool.ErrNotChecked):
		return finding{check, stateSkip, err.Error(), "put the command in a script to have it checked"}
	case errors.Is(err, tool.ErrNoTools):
		return finding{check, stateWarn, err.Error(), "check the server's arguments, and any list of included or excluded tools"}
	}
	if outage, ok := errors.AsType[*agent.OutageError](err); ok {
		err = outage.Err
	}
	f := failedCheck(check, err)
	if f.hint == "" {
		f.hint = hint
	}
	return f
}
