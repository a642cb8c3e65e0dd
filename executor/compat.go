package executor

import (
	"context"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

// The names in this file were released in this package. New code should use packages query and admin.

// Types of package query.
type (
	BranchInfo  = query.BranchInfo
	Event       = query.Event
	InputFilter = query.InputFilter
	InputInfo   = query.InputInfo
	Link        = query.Link
	RecordInfo  = query.RecordInfo
	RunDetail   = query.RunDetail
	RunInfo     = query.RunInfo
	StepInfo    = query.StepInfo
	Stuck       = query.Stuck
	TailCursor  = query.TailCursor
	Tailed      = query.Tailed
)

// Constants of package query.
const (
	InputWaiting   = query.InputWaiting
	InputPending   = query.InputPending
	InputRunning   = query.InputRunning
	InputPaused    = query.InputPaused
	InputUnhosted  = query.InputUnhosted
	InputElsewhere = query.InputElsewhere
	InputConsumed  = query.InputConsumed
	InputCancelled = query.InputCancelled
	InputDead      = query.InputDead
	InputHanded    = query.InputHanded
	InputDropped   = query.InputDropped
	LiveStates     = query.LiveStates
)

// InputStates is [query.InputStates].
var InputStates = query.InputStates

// AgentNames calls [query.AgentNames].
func AgentNames(ctx context.Context, store *sqlite.Store, prefix string, limit int) ([]string, error) {
	return query.AgentNames(ctx, store, prefix, limit)
}

// Chain calls [query.Chain].
func Chain(ctx context.Context, store *sqlite.Store, tenant, run string, limit int) ([]Link, error) {
	return query.Chain(ctx, store, tenant, run, limit)
}

// CountStuck calls [query.CountStuck].
func CountStuck(ctx context.Context, store *sqlite.Store) (s Stuck, err error) {
	return query.CountStuck(ctx, store)
}

// EffectsOf calls [query.EffectsOf].
func EffectsOf(ctx context.Context, store *sqlite.Store, branch string, step int64) (Link, error) {
	return query.EffectsOf(ctx, store, branch, step)
}

// FindInput calls [query.FindInput].
func FindInput(ctx context.Context, store *sqlite.Store, tenant, run, id string) (InputInfo, error) {
	return query.FindInput(ctx, store, tenant, run, id)
}

// Inputs calls [query.Inputs].
func Inputs(ctx context.Context, store *sqlite.Store, f InputFilter) (list []InputInfo, more bool, err error) {
	return query.Inputs(ctx, store, f)
}

// NodeNames calls [query.NodeNames].
func NodeNames(ctx context.Context, store *sqlite.Store, prefix string, limit int) ([]string, error) {
	return query.NodeNames(ctx, store, prefix, limit)
}

// ReadInput calls [query.ReadInput].
func ReadInput(ctx context.Context, store *sqlite.Store, row int64) (InputInfo, error) {
	return query.ReadInput(ctx, store, row)
}

// RunNames calls [query.RunNames].
func RunNames(ctx context.Context, store *sqlite.Store, tenant, agent, prefix string, limit int) ([]string, error) {
	return query.RunNames(ctx, store, tenant, agent, prefix, limit)
}

// RunNamesIn calls [query.RunNamesIn].
func RunNamesIn(ctx context.Context, store *sqlite.Store, tenant string, statuses []string, prefix string, limit int) ([]string, error) {
	return query.RunNamesIn(ctx, store, tenant, statuses, prefix, limit)
}

// Runs calls [query.Runs].
func Runs(ctx context.Context, store *sqlite.Store, tenant string, afterTenant, afterRun string, limit int) ([]RunInfo, error) {
	return query.Runs(ctx, store, tenant, afterTenant, afterRun, limit)
}

// Show calls [query.Show].
func Show(ctx context.Context, store *sqlite.Store, tenant, run string) (RunDetail, error) {
	return query.Show(ctx, store, tenant, run)
}

// Steps calls [query.Steps].
func Steps(ctx context.Context, store *sqlite.Store, tenant, run string, before int64, limit int) ([]StepInfo, error) {
	return query.Steps(ctx, store, tenant, run, before, limit)
}

// Tail calls [query.Tail].
func Tail(ctx context.Context, store *sqlite.Store, tenant, run string, after *TailCursor, limit int, withData bool) (Tailed, error) {
	return query.Tail(ctx, store, tenant, run, after, limit, withData)
}

// TailFrom calls [query.TailFrom].
func TailFrom(ctx context.Context, store *sqlite.Store, tenant, run string, last int) (TailCursor, error) {
	return query.TailFrom(ctx, store, tenant, run, last)
}

// Types of package admin.
type (
	Handled    = admin.Handled
	Kept       = admin.Kept
	Refusal    = admin.Refusal
	RemovedRun = admin.RemovedRun
	Resumed    = admin.Resumed
	Rewinding  = admin.Rewinding
	Rewound    = admin.Rewound
	Selection  = admin.Selection
	Undone     = admin.Undone
)

// Constants of package admin.
const (
	Stands       = admin.Stands
	Removed      = admin.Removed
	PendingAgain = admin.PendingAgain
	GivenAgain   = admin.GivenAgain
	LeftConsumed = admin.LeftConsumed
)

// Drop calls [admin.Drop].
func Drop(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return admin.Drop(ctx, store, which, reason)
}

// DropRecords calls [admin.DropRecords].
func DropRecords(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return admin.DropRecords(ctx, store, which, reason)
}

// RemoveRun calls [admin.RemoveRun].
func RemoveRun(ctx context.Context, store *sqlite.Store, tenant, name, reason string) (out RemovedRun, err error) {
	return admin.RemoveRun(ctx, store, tenant, name, reason)
}

// Reopen calls [admin.Reopen].
func Reopen(ctx context.Context, store *sqlite.Store, tenant, run, reason string) (Resumed, error) {
	return admin.Reopen(ctx, store, tenant, run, reason)
}

// Requeue calls [admin.Requeue].
func Requeue(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return admin.Requeue(ctx, store, which, reason)
}

// RequeueRecords calls [admin.RequeueRecords].
func RequeueRecords(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return admin.RequeueRecords(ctx, store, which, reason)
}

// Resume calls [admin.Resume].
func Resume(ctx context.Context, store *sqlite.Store, tenant, run, reason string) (Resumed, error) {
	return admin.Resume(ctx, store, tenant, run, reason)
}

// Rewind calls [admin.Rewind].
func Rewind(ctx context.Context, store *sqlite.Store, tenant, run string, to int64, reason string) (Rewound, error) {
	return admin.Rewind(ctx, store, tenant, run, to, reason)
}
