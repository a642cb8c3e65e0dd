package node

import (
	"log/slog"
	"slices"

	"postrider/fold"
	"postrider/internal/web/adminapi"
)

// addAdminAPI serves the node's admin routes, and with Dev also those of its fold.
func (n *Node) addAdminAPI() {
	o := adminapi.Options{
		Store: n.Store(), Wake: n.wakeAfterAction, Logger: n.o.Logger, Unattended: n.executor.Unattended, Tools: n.o.Tools,
	}
	if n.dev != nil {
		o.Fold = n.dev.fold.Fold
	}

	n.api = adminapi.New(n.http.admin.Access, o)
	n.http.admin.API, n.http.admin.Wait, n.http.admin.Result = n.api, n.api.Wait, n.api.Result
	n.http.inputs.ShareResults = slices.Clone(n.o.ShareResults)
}

// addFoldAPI serves the admin routes of a fold.
func (h *httpServer) addFoldAPI(f *fold.Fold, log *slog.Logger) {
	h.admin.API = adminapi.New(h.admin.Access, adminapi.Options{Fold: f, Logger: log})
}

// wakeAfterAction makes the executor, the relay and the call runner notice an operator's action before their next poll.
func (n *Node) wakeAfterAction() {
	n.wake()
	n.runner.Wake()
}
