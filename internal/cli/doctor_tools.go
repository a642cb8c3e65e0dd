package cli

import (
	"context"

	"postrider/agent"
)

// checkTools checks the tools without calling them. It returns them for the checks of the agents, which must end before
// closeTools is called.
func (a *app) checkTools(_ context.Context, _ doctorFlags) (tools agent.Tools, found []finding, closeTools func()) {
	return nil, nil, func() {}
}
