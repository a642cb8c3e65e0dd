package llm

import (
	"context"
	"fmt"
	"strings"
)

// Problem is a finding of Check.
type Problem struct {
	Text, Hint string
	Fatal      bool // false: the agent works with restrictions
}

// Check lists the agent's tools and sends the model one short request that offers them. It calls no tool. It returns the
// number of tools on offer, and nil if it finds no problem.
func (a *Agent) Check(ctx context.Context) (tools int, _ *Problem) {
	listed, err := a.catalog.current(ctx)
	if err != nil {
		return 0, &Problem{err.Error(), "check the server's entry in the --mcp-config file", true}
	}
	if missing := a.file.unmatched(listed); len(missing) > 0 {
		return 0, &Problem{"these listed tools do not exist on their servers: " + strings.Join(missing, ", "), "correct the tools in " + a.file.path, true}
	}

	t := &attempt{Agent: a, tools: listed}
	f := t.probe(ctx, listed, 0)
	if f.is(rejected) || f.is(faulty) || f.is(brokenStream) {
		t.testServer, t.testTools = true, true
		f = t.runTests(ctx)
	}
	if f = f.ofProbe(); f != nil {
		if f.cause == unavailable && ctx.Err() != nil {
			f.hint = "if the model is still loading or is slow, raise --step-timeout"
		}
		if f.hint == "" {
			f.hint = "check the settings in " + a.file.path + ", and the model server's log"
		}
		return 0, &Problem{fmt.Sprintf("model %s at %s: %s", a.file.Model, a.file.endpoint.Host, f), f.hint, true}
	}

	var refused, undescribed []string
	for _, tool := range listed {
		if t.tools.find(tool.alias) != tool {
			refused = append(refused, tool.name)
		} else if tool.description == "" && a.catalog.tools[tool.name] != nil {
			undescribed = append(undescribed, tool.name)
		}
	}

	switch {
	case len(refused) > 0:
		return len(t.tools), &Problem{"the model server refuses these tools, so they are simplified or withdrawn: " + strings.Join(refused, ", "),
			"give them simpler parameters in " + a.file.path, false}
	case a.client.dialect().has(noFormat):
		hint := "simplify output in " + a.file.path + ", or use a model that supports structured output"
		if !a.file.output.strict {
			hint = "for strict mode, give each object additionalProperties: false and require all its properties; " +
				"otherwise " + hint
		}
		return len(t.tools), &Problem{"the model server refuses response_format, so more answers may not match output", hint, false}
	case len(undescribed) > 0:
		return len(t.tools), &Problem{"the model responds, but knows only the names of these tools: " + strings.Join(undescribed, ", "),
			"give them a description and parameters in " + a.file.path, false}
	}
	return len(t.tools), nil
}
