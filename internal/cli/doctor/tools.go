package doctor

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"postrider/agent"
	"postrider/internal/glob"
	"postrider/internal/host/app"
	"postrider/internal/host/tool"
	"postrider/internal/setup"
)

// checkTools checks the tools without calling them. It stores them in d for the later checks, which must end before
// closeTools is called. apps may be nil.
func checkTools(ctx context.Context, d *Options, apps *app.Set) (found []Finding, closeTools func()) {
	tools, problems := tool.Inspect(d.ToolOptions)
	if !slices.ContainsFunc(problems, func(p tool.Problem) bool { return !p.Warning }) {
		d.Tools = tools // checkSettings must not read the files again, which may be pipes
	}

	for _, p := range problems {
		f := failedCheck(p.Subject, p.Err)
		if p.Warning {
			f.State = StateWarn
		}
		found = append(found, f)
	}

	keys := slices.Sorted(maps.Keys(tools))
	checked, names := make([][]Finding, len(keys)), make([][]string, len(keys))
	var each sync.WaitGroup
	for i, key := range keys {
		each.Go(func() {
			checked[i] = []Finding{checkTool(ctx, key, tools[key].(tool.Checker))}
			if names[i] = []string{key}; checked[i][0].State != StateFail {
				names[i] = toolNames(ctx, key, tools[key])
				checked[i] = append(checked[i], checkUnusable(ctx, checked[i][0].Check, tools[key])...)
			}
		})
	}
	each.Wait()
	d.toolNames = slices.AppendSeq(slices.Concat(names...), maps.Keys(d.Builtin.Tools))

	if apps != nil && len(d.Apps) > 0 {
		tools[glob.Apps] = apps
	}
	d.tools = maps.Clone(tools)
	maps.Copy(d.tools, d.Builtin.Tools)

	return slices.Concat(found, slices.Concat(checked...), checkPatterns(ctx, d)), func() {
		for _, t := range tools {
			if closer, ok := t.(interface{ Close(context.Context) error }); ok {
				each.Go(func() { _ = closer.Close(ctx) }) // the findings are complete
			}
		}
		each.Wait()
	}
}

// checkUnusable reports the tools that an MCP server lists, but that a node hides.
func checkUnusable(ctx context.Context, check string, t agent.Tool) (found []Finding) {
	server, ok := t.(interface {
		UnusableTools(context.Context) (map[string]string, error)
	})
	if !ok {
		return nil
	}

	reasons, _ := server.UnusableTools(ctx) // checkTool has just read the list
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		found = append(found, Finding{check, StateWarn, name + " is hidden: " + reasons[name],
			"add the tool to the server's excludeTools if no agent needs it"})
	}
	return found
}

// checkPatterns reports the patterns that match no tool. Unlike a starting node, it knows the tools of the MCP servers.
func checkPatterns(ctx context.Context, d *Options) (found []Finding) {
	c, tools := d.Calls, d.tools
	if len(c.Approve)+len(c.Idempotent) == 0 {
		return nil
	}

	var names []string
	resembled := map[string][]string{} // by mistyped approval pattern
	keys := slices.Sorted(maps.Keys(tools))
	for _, key := range keys {
		listed := toolNames(ctx, key, tools[key])
		names = append(names, listed...)

		known := slices.Concat(keys, listed) // a node does not consult the other servers either
		for _, name := range listed {
			for _, pattern := range glob.Mistyped(c.Approve, known, name) {
				resembled[pattern] = append(resembled[pattern], name)
			}
		}
	}

	const hint = "compare it with the names of the tools above"
	for _, pattern := range slices.Sorted(maps.Keys(resembled)) {
		found = append(found, Finding{"approve", StateWarn, pattern + " matches " + strings.Join(resembled[pattern], ", ") +
			" only without its quotes or case, but applies anyway", hint})
	}
	for _, pattern := range glob.Unused(c.Approve, names) {
		if resembled[pattern] == nil && !glob.Applies(pattern, builtinTools(d.AgentSpecs)...) {
			found = append(found, Finding{"approve", StateFail, pattern + " matches no tool, so " + setup.HoldsCalls, hint})
		}
	}
	for _, pattern := range glob.Unused(c.Idempotent, names) {
		found = append(found, Finding{"idempotent", StateWarn, pattern + " matches no tool", hint})
	}
	return found
}

// toolNames returns the names of a server's tools, or else the key.
func toolNames(ctx context.Context, key string, t agent.Tool) (names []string) {
	if key == glob.Apps { // their list for models omits their MCP servers
		return glob.Keys(agent.Tools{key: t})
	}

	server, ok := t.(interface {
		ListTools(context.Context) ([]agent.ToolInfo, error)
	})
	if !ok {
		return []string{key}
	}

	list, err := server.ListTools(ctx)
	if err != nil { // checkTool reports it
		return []string{key}
	}
	for _, info := range list {
		names = append(names, info.Name)
	}
	return names
}

func checkTool(ctx context.Context, key string, t tool.Checker) Finding {
	check, hint := "tool "+key, "check that the service is running at this address; a node would wait for it"
	if server, ok := strings.CutSuffix(key, ".*"); ok {
		check, hint = "mcp "+server,
			"check the server's command and env, or its URL and headers; a node would keep retrying it"
	}

	detail, err := t.Check(ctx)
	switch {
	case err == nil:
		return Finding{check, StateOK, detail, ""}
	case errors.Is(err, tool.ErrNotChecked):
		return Finding{check, StateSkip, err.Error(), "put the command in a script to have it checked"}
	case errors.Is(err, tool.ErrNoTools):
		return Finding{check, StateWarn, err.Error(),
			"check the server's arguments, and any list of included or excluded tools"}
	}

	if outage, ok := errors.AsType[*agent.OutageError](err); ok {
		err = outage.Err
	}
	f := failedCheck(check, err)
	if f.Hint == "" {
		f.Hint = hint
	}
	return f
}
