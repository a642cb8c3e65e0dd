package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/host/app"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/web/httpapi"
	"postrider/node"
)

// checkSettings reports whether serve would accept the settings, after the findings about the declarations.
func checkSettings(ctx context.Context, d Options, apps *app.Set, store storeChecks) []Finding {
	var declarations []Finding
	warn := func(message string, args ...any) {
		if d.HostsAgents() { // otherwise an app that is left out may have the subscriptions
			declarations = append(declarations, warning(message, args))
		}
	}

	var sources []ingress.RunSource
	o, err := d.NodeOptions(apps, apps.Plan())
	if err == nil {
		sources, err = o.Diagnose(d.DB, store.node.Name, append(apps.ToolNames(), d.toolNames...), warn)
	}
	if err == nil {
		err = checkListen(d)
	}
	var portInUse error
	if errors.Is(err, syscall.EADDRINUSE) && !d.OnCommandLine("listen") {
		portInUse, err = err, nil // the variable may be that of a running node, while --db names a backup
	}

	f := Finding{"settings", StateOK, "serve accepts these settings", ""}
	switch missing := cmp.Or(d.Missing(), missingDatabase(d, store.openErr)); {
	case err != nil, missing != nil && !d.MayBePartial():
		f = failedCheck(f.Check, config.InFlagTerms(cmp.Or(err, missing)))
	case missing != nil && !d.HostsAgents():
		f.State, f.Detail = StateSkip, "apps, agents and brokers are checked only if their flags are given"
		f.Hint = "to check the whole node, give the flags of its serve command, such as --app or --agent, and --broker"
	case missing != nil:
		f.State, f.Detail = StateSkip, "valid, but not enough for serve: "+missing.Error()
		f.Hint = "give all of the node's flags, and --node before its first start"
	case portInUse != nil:
		f = failedCheck(f.Check, config.InFlagTerms(portInUse))
		f.State = StateWarn
	}
	return slices.Concat(declarations, checkReception(d, apps), checkStoredRuns(ctx, d, apps, sources),
		checkStranded(ctx, d, apps, store.setup.Report), checkRunNames(sources), []Finding{f})
}

// missingDatabase returns an error if serve would neither find a node database nor create one.
func missingDatabase(d Options, openErr error) error {
	switch {
	case errors.Is(openErr, sqlite.ErrNotFound) && d.Name == "":
		return cmdkit.WithHint(openErr, config.FirstStartHint)
	case errors.Is(openErr, sqlite.ErrForeign):
		return openErr
	}
	return nil
}

// checkListen binds the address of --listen for a moment, unless the running node may have it.
func checkListen(d Options) error {
	if _, runs, err := sqlite.LockHolder(d.DB, ".node"); runs || err != nil || !d.Given("listen") {
		return nil // the lock check reports err
	}

	server, err := httpapi.Listen(d.Listen, nil)
	if err != nil {
		return &node.OptionError{Option: "Listen", Err: err}
	}
	return server.Close()
}
