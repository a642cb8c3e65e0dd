package executor

import (
	"context"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

// Version 0.1.0 exported the names in this file from this package.

// Types of package query.
type (
	// Deprecated: Use [query.BranchInfo].
	BranchInfo = query.BranchInfo
	// Deprecated: Use [query.Event].
	Event = query.Event
	// Deprecated: Use [query.InputFilter].
	InputFilter = query.InputFilter
	// Deprecated: Use [query.InputInfo].
	InputInfo = query.InputInfo
	// Deprecated: Use [query.Link].
	Link = query.Link
	// Deprecated: Use [query.RecordInfo].
	RecordInfo = query.RecordInfo
	// Deprecated: Use [query.RunDetail].
	RunDetail = query.RunDetail
	// Deprecated: Use [query.RunInfo].
	RunInfo = query.RunInfo
	// Deprecated: Use [query.StepInfo].
	StepInfo = query.StepInfo
	// Deprecated: Use [query.Stuck].
	Stuck = query.Stuck
	// Deprecated: Use [query.TailCursor].
	TailCursor = query.TailCursor
	// Deprecated: Use [query.Tailed].
	Tailed = query.Tailed
)

// Constants of package query.
const (
	// Deprecated: Use [query.InputWaiting].
	InputWaiting = query.InputWaiting
	// Deprecated: Use [query.InputPending].
	InputPending = query.InputPending
	// Deprecated: Use [query.InputRunning].
	InputRunning = query.InputRunning
	// Deprecated: Use [query.InputPaused].
	InputPaused = query.InputPaused
	// Deprecated: Use [query.InputUnhosted].
	InputUnhosted = query.InputUnhosted
	// Deprecated: Use [query.InputElsewhere].
	InputElsewhere = query.InputElsewhere
	// Deprecated: Use [query.InputConsumed].
	InputConsumed = query.InputConsumed
	// Deprecated: Use [query.InputCancelled].
	InputCancelled = query.InputCancelled
	// Deprecated: Use [query.InputDead].
	InputDead = query.InputDead
	// Deprecated: Use [query.InputHanded].
	InputHanded = query.InputHanded
	// Deprecated: Use [query.InputDropped].
	InputDropped = query.InputDropped
	// Deprecated: Use [query.LiveStates].
	LiveStates = query.LiveStates
)

// InputStates is [query.InputStates].
//
// Deprecated: Use [query.InputStates].
var InputStates = query.InputStates

// AgentNames calls [query.AgentNames].
//
// Deprecated: Use [query.AgentNames].
func AgentNames(ctx context.Context, store *sqlite.Store, prefix string, limit int) ([]string, error) {
	return query.AgentNames(ctx, store, prefix, limit)
}

// Chain calls [query.Chain].
//
// Deprecated: Use [query.Chain].
func Chain(ctx context.Context, store *sqlite.Store, tenant, run string, limit int) ([]Link, error) {
	return query.Chain(ctx, store, tenant, run, limit)
}

// CountStuck calls [query.CountStuck].
//
// Deprecated: Use [query.CountStuck].
func CountStuck(ctx context.Context, store *sqlite.Store) (s Stuck, err error) {
	return query.CountStuck(ctx, store)
}

// EffectsOf calls [query.EffectsOf].
//
// Deprecated: Use [query.EffectsOf].
func EffectsOf(ctx context.Context, store *sqlite.Store, branch string, step int64) (Link, error) {
	return query.EffectsOf(ctx, store, branch, step)
}

// FindInput calls [query.FindInput].
//
// Deprecated: Use [query.FindInput].
func FindInput(ctx context.Context, store *sqlite.Store, tenant, run, id string) (InputInfo, error) {
	return query.FindInput(ctx, store, tenant, run, id)
}

// Inputs calls [query.Inputs].
//
// Deprecated: Use [query.Inputs].
func Inputs(ctx context.Context, store *sqlite.Store, f InputFilter) (list []InputInfo, more bool, err error) {
	return query.Inputs(ctx, store, f)
}

// NodeNames calls [query.NodeNames].
//
// Deprecated: Use [query.NodeNames].
func NodeNames(ctx context.Context, store *sqlite.Store, prefix string, limit int) ([]string, error) {
	return query.NodeNames(ctx, store, prefix, limit)
}

// ReadInput calls [query.ReadInput].
//
// Deprecated: Use [query.ReadInput].
func ReadInput(ctx context.Context, store *sqlite.Store, row int64) (InputInfo, error) {
	return query.ReadInput(ctx, store, row)
}

// RunNames calls [query.RunNames].
//
// Deprecated: Use [query.RunNames].
func RunNames(ctx context.Context, store *sqlite.Store, tenant, agent, prefix string, limit int) ([]string, error) {
	return query.RunNames(ctx, store, tenant, agent, prefix, limit)
}

// RunNamesIn calls [query.RunNamesIn].
//
// Deprecated: Use [query.RunNamesIn].
func RunNamesIn(ctx context.Context, store *sqlite.Store, tenant string, statuses []string, prefix string, limit int) ([]string, error) {
	return query.RunNamesIn(ctx, store, tenant, statuses, prefix, limit)
}

// Runs calls [query.Runs].
//
// Deprecated: Use [query.Runs].
func Runs(ctx context.Context, store *sqlite.Store, tenant string, afterTenant, afterRun string, limit int) ([]RunInfo, error) {
	return query.Runs(ctx, store, tenant, afterTenant, afterRun, limit)
}

// Show calls [query.Show].
//
// Deprecated: Use [query.Show].
func Show(ctx context.Context, store *sqlite.Store, tenant, run string) (RunDetail, error) {
	return query.Show(ctx, store, tenant, run)
}

// Steps calls [query.Steps].
//
// Deprecated: Use [query.Steps].
func Steps(ctx context.Context, store *sqlite.Store, tenant, run string, before int64, limit int) ([]StepInfo, error) {
	return query.Steps(ctx, store, tenant, run, before, limit)
}

// Tail calls [query.Tail].
//
// Deprecated: Use [query.Tail].
func Tail(ctx context.Context, store *sqlite.Store, tenant, run string, after *TailCursor, limit int, withData bool) (Tailed, error) {
	return query.Tail(ctx, store, tenant, run, after, limit, withData)
}

// TailFrom calls [query.TailFrom].
//
// Deprecated: Use [query.TailFrom].
func TailFrom(ctx context.Context, store *sqlite.Store, tenant, run string, last int) (TailCursor, error) {
	return query.TailFrom(ctx, store, tenant, run, last)
}

// Types of package admin.
type (
	// Deprecated: Use [admin.Handled].
	Handled = admin.Handled
	// Deprecated: Use [admin.Kept].
	Kept = admin.Kept
	// Deprecated: Use [admin.Refusal].
	Refusal = admin.Refusal
	// Deprecated: Use [admin.RemovedRun].
	RemovedRun = admin.RemovedRun
	// Deprecated: Use [admin.Resumed].
	Resumed = admin.Resumed
	// Deprecated: Use [admin.Rewinding].
	Rewinding = admin.Rewinding
	// Deprecated: Use [admin.Rewound].
	Rewound = admin.Rewound
	// Deprecated: Use [admin.Selection].
	Selection = admin.Selection
	// Deprecated: Use [admin.Undone].
	Undone = admin.Undone
)

// Constants of package admin.
const (
	// Deprecated: Use [admin.Stands].
	Stands = admin.Stands
	// Deprecated: Use [admin.Removed].
	Removed = admin.Removed
	// Deprecated: Use [admin.PendingAgain].
	PendingAgain = admin.PendingAgain
	// Deprecated: Use [admin.GivenAgain].
	GivenAgain = admin.GivenAgain
	// Deprecated: Use [admin.LeftConsumed].
	LeftConsumed = admin.LeftConsumed
)

// Drop calls [admin.Drop].
//
// Deprecated: Use [admin.Drop].
func Drop(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return admin.Drop(ctx, store, which, reason)
}

// DropRecords calls [admin.DropRecords].
//
// Deprecated: Use [admin.DropRecords].
func DropRecords(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return admin.DropRecords(ctx, store, which, reason)
}

// RemoveRun calls [admin.RemoveRun].
//
// Deprecated: Use [admin.RemoveRun].
func RemoveRun(ctx context.Context, store *sqlite.Store, tenant, name, reason string) (out RemovedRun, err error) {
	return admin.RemoveRun(ctx, store, tenant, name, reason)
}

// Reopen calls [admin.Reopen].
//
// Deprecated: Use [admin.Reopen].
func Reopen(ctx context.Context, store *sqlite.Store, tenant, run, reason string) (Resumed, error) {
	return admin.Reopen(ctx, store, tenant, run, reason)
}

// Requeue calls [admin.Requeue].
//
// Deprecated: Use [admin.Requeue].
func Requeue(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return admin.Requeue(ctx, store, which, reason)
}

// RequeueRecords calls [admin.RequeueRecords].
//
// Deprecated: Use [admin.RequeueRecords].
func RequeueRecords(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return admin.RequeueRecords(ctx, store, which, reason)
}

// Resume calls [admin.Resume].
//
// Deprecated: Use [admin.Resume].
func Resume(ctx context.Context, store *sqlite.Store, tenant, run, reason string) (Resumed, error) {
	return admin.Resume(ctx, store, tenant, run, reason)
}

// Rewind calls [admin.Rewind].
//
// Deprecated: Use [admin.Rewind].
func Rewind(ctx context.Context, store *sqlite.Store, tenant, run string, to int64, reason string) (Rewound, error) {
	return admin.Rewind(ctx, store, tenant, run, to, reason)
}
