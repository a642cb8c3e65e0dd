package node

import (
	"context"

	"postrider/internal/web/console"
)

// addConsole serves the console. It sets the options that belong to the listener.
func (h *httpServer) addConsole(o console.Options) {
	if h.server != nil {
		o.Access, o.Readiness = h.admin.Access, h.server.Readiness
		h.console = console.New(o)
		h.admin.Console = h.console
	}
}

// sampleForConsole records the data for the console's charts. It blocks until ctx ends, even if there is no console.
func (h *httpServer) sampleForConsole(ctx context.Context) error {
	if h.consoleURL() == "" {
		<-ctx.Done()
		return nil
	}
	return h.console.Run(ctx)
}

func (n *Node) consoleOptions() console.Options {
	o := console.Options{Logger: n.o.Logger, Node: &console.Node{
		Name:   n.Name(),
		Store:  n.db.store,
		Submit: n.submitAsOperator,
		Steps:  n.executor.Committed,
		Wake:   n.wakeAfterAction,
		Tools:  n.o.Tools,
	}}

	if n.relay != nil {
		o.Node.Broker, o.Node.Shipped = n.o.Broker.redactedURL(), n.relay.Shipped
		o.Node.Batch = n.o.Batch
	}
	if n.device != nil {
		o.Node.DeviceBroker = n.o.DeviceBroker.redactedURL()
	}
	if n.dev != nil {
		o.Fold = n.dev.fold.Fold
	}
	return o
}
