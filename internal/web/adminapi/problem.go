package adminapi

import (
	"errors"
	"net/http"
	"strings"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/internal/web/httpapi"
	"postrider/outbox"
)

// problemError lets an operation choose its problem.
type problemError struct{ *httpapi.Problem }

func (e problemError) Error() string { return e.Detail }

// problemOf converts an operation's error. It adds the errors of operator actions and of a fold to httpapi.ProblemOf.
func problemOf(err error) *httpapi.Problem {
	if chosen, ok := errors.AsType[problemError](err); ok {
		return chosen.Problem
	}
	if bad, ok := errors.AsType[*executor.FieldError](err); ok {
		return httpapi.BadField(strings.Replace(bad.Field, "injected ", "inject.", 1), "%s", bad.Err)
	}
	if ambiguous, ok := errors.AsType[*fold.AmbiguousError](err); ok {
		return httpapi.BadField("node", "is required, because these nodes have a run with this name: %s", strings.Join(ambiguous.Nodes, ", "))
	}
	switch {
	case errors.Is(err, fold.ErrNotFound), errors.Is(err, fold.ErrUnknownNode), errors.Is(err, outbox.ErrUnknownFold):
		return httpapi.NewProblem(http.StatusNotFound, "%s", err)
	case errors.Is(err, fold.ErrForeignCursor):
		return httpapi.NewProblem(http.StatusConflict, "%s; %s", err, startAgain)
	case errors.Is(err, fold.ErrCursorExpired):
		return httpapi.NewProblem(http.StatusGone, "%s; %s", err, startAgain)
	}

	p := httpapi.ProblemOf(err)
	if ops.RemedyOf(err).Advice == ops.ForceCancel {
		p.Detail += `; send "force": true to end the run as failed, without a step to clean up`
	}
	if advice := ops.RemedyOf(err).Advice; advice == ops.StopNode {
		p.Detail += "; " + ops.StopNodeAdvice
	} else if advice == ops.StartFold {
		p.Detail += "; " + ops.StartFoldAdvice
	}
	if errors.Is(err, sqlite.ErrCommitUnknown) {
		p.Detail = "the process is stopping and the action may have been applied; check before you repeat it"
	}
	return p
}

const startAgain = "discard what you derived from the feed, and start again without a cursor"

func methodNotAllowed(w http.ResponseWriter, allowed ...string) *httpapi.Problem {
	list := strings.Join(allowed, ", ")
	w.Header().Set("Allow", list)
	return httpapi.NewProblem(http.StatusMethodNotAllowed, "allowed methods: %s", list)
}
