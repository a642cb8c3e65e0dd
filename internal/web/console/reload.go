package console

import (
	"context"
	"errors"
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/internal/ops"
	"postrider/internal/sqlite/idempotency"
)

func reloadForm() g.Node {
	return confirmable("reload", "Reload agents", form("/reload", "", h.Class("stack"),
		h.P(g.Text("Replace the processes of apps and exec agents, and read the files of llm agents again. "+
			"Steps in flight finish.")),
		reasonInput(), actions(button("Reload", "primary"))))
}

func (c *Console) reload(ctx context.Context, r *http.Request, key idempotency.Key) (idempotency.Response, error) {
	request := ops.Reload{Reason: auditReason(r)}
	response, err := applyOnce(ctx, c.Node.Store, key, request.Do, backTo(r, "/audit", "reload"))
	switch {
	case errors.Is(err, ops.ErrReloadRefused):
		text := err.Error() + "; to reload anyway, run postrider reload --force"
		return idempotency.Response{Status: http.StatusConflict, Body: []byte(text)}, nil
	case errors.Is(err, ops.ErrReloadFailed):
		return idempotency.Response{Status: http.StatusConflict, Body: []byte(err.Error())}, nil
	case errors.Is(err, ops.ErrReloadTimeout):
		return idempotency.Response{Status: http.StatusServiceUnavailable, Body: []byte(ops.ErrReloadTimeout.Error())}, nil
	}
	return response, err
}
