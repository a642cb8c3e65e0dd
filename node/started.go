package node

import (
	"context"
	"slices"
	"time"

	"postrider/internal/retry"
	"postrider/internal/web/httpapi"
)

const (
	// startTimeout limits the wait for the connections, because a node also works without them.
	startTimeout = 3 * time.Second
	startPoll    = 20 * time.Millisecond
)

// connectionChecks names the health checks that pass once a connection to a broker is up.
var connectionChecks = []string{"relay", "inbound", "device", "fold"}

// reportStart calls the function Started of the command line, if there is one. It waits for the connections, so that their
// log lines come first, and a message that the user then publishes has a subscriber.
func (n *Node) reportStart(ctx context.Context) {
	started := n.o.apps.Started
	if started == nil {
		return
	}

	connecting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	isDown := func(c httpapi.Check) bool {
		if !slices.Contains(connectionChecks, c.Name) {
			return false
		}
		degraded, err := c.Run(connecting)
		return degraded != "" || err != nil
	}
	for retry.Sleep(connecting, startPoll) {
		if !slices.ContainsFunc(n.http.checks, isDown) {
			break
		}
	}

	if ctx.Err() == nil {
		started(n.ConsoleURL())
	}
}
