package doctor

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"postrider/executor"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/app"
	"postrider/internal/replay"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// checkStranded reports the unfinished runs that the built-in agents cannot continue. checkFormerAgents has those of
// the agents that the program has lost.
func checkStranded(ctx context.Context, d Options, apps *app.Set, report setup.Node) []Finding {
	const check = "stranded"
	if len(d.Builtin.Agents) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()
	store, err := sqlite.Open(ctx, d.DB, sqlite.NodeSchema("", d.DB), sqlite.Options{ReadOnly: true})
	if err != nil { // checkStore reports it
		return nil
	}
	defer store.Close()

	hasTool := func(name string) bool { // the flags may leave out the node's other tools
		return d.tools[name] != nil || strings.Contains(name, ".") || slices.Contains(apps.ToolNames(), name) ||
			slices.ContainsFunc(report.Tools, func(t setup.Tool) bool { return t.Name == name && t.Kind != "go" })
	}
	w := replay.NewWatcher(func(u *replay.Unfinished) replay.Target {
		if d.Builtin.Agents[u.Step.Agent] == nil {
			return replay.Target{}
		}
		return d.Builtin.Target(u.Step.Agent, hasTool)
	}, nil, slog.New(slog.DiscardHandler))
	w.Attach(ctx, executor.UnfinishedRuns(store))
	w.Request()
	err = w.Survey(ctx)

	switch runs, description := w.Stranded(); {
	case runs > 0:
		return []Finding{{check, StateWarn, description,
			"postrider replay --all lists them; restore or fix the code, or cancel these runs"}}
	case err != nil:
		return []Finding{{check, StateSkip, err.Error(), "run postrider replay --all"}}
	}
	return []Finding{{check, StateOK, "the built-in agents can continue their unfinished runs", ""}}
}
