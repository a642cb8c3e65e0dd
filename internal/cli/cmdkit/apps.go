package cmdkit

import (
	"context"
	"errors"
	"regexp"
	"runtime"
	"strings"

	"postrider/internal/host/app"
	"postrider/internal/host/subprocess"
	"postrider/internal/host/tool"
)

// appCloseTimeout fits into the time that a node has to stop after its calls.
const appCloseTimeout = ShutdownTimeout / 3

// missingSDK matches the errors of Python and Node.js for a program that cannot import the SDK.
var missingSDK = regexp.MustCompile(`(No module named|Cannot find (module|package)) '([^']*/)?postrider(/index\.js)?'`)

// OpenApps starts the programs of --app, and reads what they declare. The caller must call CloseApps.
func OpenApps(ctx context.Context, commands []string, o app.Options) (*app.Set, error) {
	set, err := app.Open(ctx, commands, o)
	_, failedStart := errors.AsType[*tool.StartError](err)
	switch {
	case err == nil, ctx.Err() != nil:
		return set, err
	case errors.Is(err, subprocess.ErrNoProgram), errors.Is(err, subprocess.ErrNoInterpreter):
		return nil, err
	case errors.Is(err, tool.ErrNoApp):
		return nil, WithHint(&UsageError{err}, "an app ends with a call of app.main(); see docs/reference/apps.md")
	case errors.Is(err, app.ErrSlowStart):
		if runtime.GOOS != "linux" { // the program may have been idle, as one that is not an app is
			err = &UsageError{err}
		}
		return nil, WithHint(err, "an app ends with a call of app.main(); "+
			"if it needs longer to start, set --step-timeout to more than that limit")
	case failedStart && missingSDK.MatchString(err.Error()):
		return nil, WithHint(err, "if the project has Postrider's package in a virtual environment, name that Python in "+
			"--app; otherwise install the package in the project, or add a copy of the SDK with postrider sdk DIR")
	case failedStart && len(o.Tools.HiddenEnv) > 0:
		return nil, WithHint(err, "an app's tool process does not get the API keys of llm agents (%s); "+
			"if the app needs one, give the agent another variable with api_key_env", strings.Join(o.Tools.HiddenEnv, ", "))
	case failedStart:
		return nil, WithHint(err, "fix the program; if it does not use an SDK, host it with --agent NAME=exec:COMMAND")
	}
	return nil, &UsageError{err}
}

// CloseApps stops the apps' processes, even if ctx has ended.
func CloseApps(ctx context.Context, set *app.Set) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), appCloseTimeout)
	defer cancel()
	set.Close(ctx)
}
