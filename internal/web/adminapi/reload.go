package adminapi

import (
	"context"
	"errors"
	"net/http"

	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/internal/web/httpapi"
)

func (a *API) reload(q *request) action {
	r := ops.Reload{Reason: q.body.text("reason"), Force: q.flag("force")}
	q.check(r.Validate())

	return newAction(a.store, func(ctx context.Context, store *sqlite.Store) (ops.Reloaded, error) {
		reloaded, err := r.Do(ctx, store)
		switch {
		case errors.Is(err, ops.ErrReloadRefused):
			err = problemError{httpapi.NewProblem(http.StatusConflict, "%s; add ?force=true to reload anyway", err)}
		case errors.Is(err, ops.ErrReloadFailed):
			err = problemError{httpapi.NewProblem(http.StatusConflict, "%s", err)}
		case errors.Is(err, ops.ErrReloadTimeout):
			err = problemError{httpapi.NewProblem(http.StatusServiceUnavailable, "%s", ops.ErrReloadTimeout)}
		}
		return reloaded, err
	}, marshal)
}
