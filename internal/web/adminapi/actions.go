package adminapi

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"net/http"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
	"postrider/internal/web/httpapi"
)

// action applies a request of package ops, or returns the response that is stored for the key.
type action func(context.Context, idempotency.Key) (idempotency.Response, error)

// serveAction serves a route that changes a database.
func (a *API) serveAction(w http.ResponseWriter, q *request, rt *route) *httpapi.Problem {
	act := rt.act(q)
	key, badKey := httpapi.ActionKey(q.http, "", q.rawBody)
	if p := cmp.Or(q.problem(), badKey); p != nil {
		return p
	}

	response, p := a.apply(q.http.Context(), rt, key, act)
	if !rt.ofFold() && a.wake != nil {
		a.wake() // also after an error, because an action may have committed some of its batches
	}
	if p != nil {
		return p
	}

	a.access.LogAction(q.http)
	httpapi.WriteBody(w, response.Status, "application/json", append(response.Body, '\n'))
	return nil
}

func (a *API) apply(
	ctx context.Context, rt *route, key idempotency.Key, act action,
) (response idempotency.Response, p *httpapi.Problem) {
	unlock, p := a.access.LockKey(ctx, key)
	if p != nil {
		return response, p
	}
	defer unlock()

	if err := ctx.Err(); err != nil { // the token may have been revoked while the body was read
		return response, httpapi.ProblemOf(err)
	}

	// If a lost connection stopped the batches halfway, the retry would select rows that they have handled already.
	if rt.batches && !key.IsZero() {
		ctx = context.WithoutCancel(ctx)
	}

	p = a.useDatabase(ctx, cmp.Or(rt.timeout, databaseTimeout), func(ctx context.Context) (err error) {
		response, err = act(ctx, key)
		return err
	})
	return response, p
}

// database is a *sqlite.Store or a *fold.Fold.
type database interface{ Reader() *sql.DB }

// newAction returns the action that calls do, and responds with the JSON of its result.
func newAction[D database, T any](db D, do func(context.Context, D) (T, error), toJSON func(T) []byte) action {
	call := func(ctx context.Context) (T, error) { return do(ctx, db) }
	render := func(result T) idempotency.Response {
		return idempotency.Response{Status: http.StatusOK, Body: toJSON(result)}
	}

	return func(ctx context.Context, key idempotency.Key) (idempotency.Response, error) {
		return idempotency.Do(ctx, db.Reader(), key, call, render)
	}
}

// newRunAction is newAction for the run in a path. A repeat skips the check of the path, because the run may be gone.
func newRunAction[T any](store *sqlite.Store, at runPath, do func(context.Context, *sqlite.Store) (T, error)) action {
	return newAction(store, checkingPath(at, do), marshal)
}

// checkingPath returns do, preceded by the check of the path.
func checkingPath[T any](
	at runPath, do func(context.Context, *sqlite.Store) (T, error),
) func(context.Context, *sqlite.Store) (T, error) {
	return func(ctx context.Context, store *sqlite.Store) (none T, _ error) {
		if err := at.check(ctx, store); err != nil {
			return none, err
		}
		return do(ctx, store)
	}
}

// marshal returns the JSON of a result whose type defines that JSON.
func marshal[T any](result T) []byte { return ops.AppendJSON(nil, result) }

// listOf returns a function that renders results as a complete list.
func listOf[T any](toJSON func(T) []byte) func([]T) []byte {
	return func(results []T) []byte {
		items := make([][]byte, len(results))
		for i, result := range results {
			items[i] = toJSON(result)
		}
		return listJSON(items, nil)
	}
}

func (a *API) rewind(q *request) action {
	at, body := q.runPath(), q.body
	body.require("to")
	r := ops.Rewind{
		Tenant:       at.tenant,
		Run:          at.run,
		To:           body.step("to"),
		Reason:       body.text("reason"),
		DryRun:       body.flag("dry_run"),
		Inputs:       body.texts("inputs"),
		AllInputs:    body.flag("all_inputs"),
		ExpectStep:   ifGiven(body, "expect_step", body.step),
		ExpectBranch: ifGiven(body, "expect_branch", body.text),
	}
	q.check(r.Validate())

	if text := body.raw("inject"); text != nil {
		inject := q.parseObject("inject", text)
		inject.require("type", "data")
		r.Inject = &executor.Input{Type: inject.text("type"), Data: inject.raw("data"), Source: "http"}
	}

	return newRunAction(a.store, at, r.Do)
}

func (a *API) removeRun(q *request) action {
	at := q.runPath()
	return newRunAction(a.store, at, ops.RemoveRun{Tenant: at.tenant, Run: at.run, Reason: q.optional("reason")}.Do)
}

func (a *API) pauseRun(q *request) action {
	at := q.runPath()
	return newRunAction(a.store, at, ops.PauseRun{Tenant: at.tenant, Run: at.run, Reason: q.body.text("reason")}.Do)
}

func (a *API) cancelRun(q *request) action {
	at := q.runPath()
	r := ops.CancelRun{Tenant: at.tenant, Run: at.run, Reason: q.body.text("reason"), Force: q.body.flag("force")}
	return newRunAction(a.store, at, r.Do)
}

func (a *API) dropPending(q *request) action {
	at := q.runPath()
	return newRunAction(a.store, at, ops.DropPending{Tenant: at.tenant, Run: at.run, Reason: q.body.text("reason")}.Do)
}

func (a *API) dropMessages(q *request) action {
	at := q.runPath()
	r := ops.DropMessages{Tenant: at.tenant, Run: at.run, Reason: q.body.text("reason")}
	return newAction(a.store, checkingPath(at, r.Do), listOf(func(h admin.Handled) []byte { return ops.Handled(ops.Drop, &h) }))
}

func (a *API) resumeRun(q *request) action { return a.restart(q, ops.Restart{}) }

func (a *API) dropAndResume(q *request) action {
	r := ops.Restart{DropOlder: ifGiven(q.body, "drop_older", q.body.duration)}
	if r.DropOlder == nil {
		q.refuse("drop_older", "is required")
	}
	q.check(r.Validate())
	return a.restart(q, r)
}

func (a *API) skipUndo(q *request) action {
	q.body.require("expect_step")
	return a.restart(q, ops.Restart{SkipUndo: true, ExpectStep: new(q.body.step("expect_step"))})
}

func (a *API) reopenRun(q *request) action { return a.restart(q, ops.Restart{Reopen: true}) }

func (a *API) restart(q *request, r ops.Restart) action {
	at := q.runPath()
	r.Tenant, r.Run, r.Reason = at.tenant, at.run, q.body.text("reason")
	return newRunAction(a.store, at, r.Do)
}

func (a *API) resumeAll(q *request) action {
	r := ops.ResumeAll{Tenant: q.tenant(), Agents: q.body.texts("agents"), Reason: q.body.text("reason")}
	r.DropOlder = ifGiven(q.body, "drop_older", q.body.duration)
	q.check(r.Validate())
	return newAction(a.store, r.Do, listOf(marshal[admin.Resumed]))
}

func (a *API) handleRows(queue ops.Queue, do ops.RowAction) func(*request) action {
	return func(q *request) action {
		body := q.body
		r := ops.HandleRows{
			Queue:  queue,
			Action: do,
			Tenant: q.tenant(),
			Rows:   body.integers("numbers"),
			Run:    ifGiven(body, "run", func(name string) string { return record.ResolveRun(body.text(name)) }),
			All:    body.has("all"),
		}
		all := body.flag("all")
		r.Reason = body.text("reason")

		// The numbers are limited because steps wait for the one transaction that handles them.
		switch err := r.Validate(); {
		case errors.Is(err, ops.ErrRowNumbers), err == nil && len(r.Rows) > maxLimit:
			q.refuse("numbers", "must have 1 to %d positive integers", maxLimit)
		case err != nil:
			q.check(err)
		case r.All && !all:
			q.refuse("all", "must be true")
		}

		return newAction(a.store, r.Do, listOf(func(h admin.Handled) []byte { return ops.Handled(do, &h) }))
	}
}

func (a *API) decide(decision ops.Decision) func(*request) action {
	return func(q *request) action {
		r := ops.DecideCall{Decision: decision, ID: q.wildcards["id"], Tools: a.tools}
		if decision == ops.Resolve {
			r.Result, r.Error = q.body.raw("result"), ifGiven(q.body, "error", q.body.text)
		}
		r.Reason = q.body.text("reason")
		r.ExpectVersion = ifGiven(q.body, "expect_version", q.body.text)

		q.check(r.Validate())
		return newAction(a.store, r.Do, marshal)
	}
}

func (a *API) forgetFold(q *request) action {
	return newAction(a.store, ops.ForgetFold{Name: q.wildcards["fold"]}.Do, ops.Forgotten)
}

func (a *API) acceptGaps(q *request) action {
	return newAction(a.fold, ops.AcceptLosses{Node: q.wildcards["node"]}.Do, marshal)
}

func (a *API) retireNode(q *request) action {
	return newAction(a.fold, ops.RetireNode{Node: q.wildcards["node"]}.Do, ops.Retirement)
}
