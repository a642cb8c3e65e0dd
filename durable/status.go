package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"reflect"

	"postrider/durable/internal/value"
	"postrider/internal/embedded"
	"postrider/internal/record"
	"postrider/node"
)

// Status describes a workflow's run.
type Status[P any] struct {
	// State is running or needs_operator, and at last done, failed or cancelled. A run is running during its undo list too.
	State string `json:"state"`

	// Progress is the latest value of [Workflow.Status], or the zero value.
	Progress P `json:"progress"`

	// Reason says why the run needs an operator, has failed or was cancelled. It never has the text of a plain error.
	// A running run has one only while it waits for a place under [WorkflowDef.Concurrency].
	Reason string `json:"reason,omitempty"`
}

// Status describes a run in the default tenant. P is the type that the workflow gives to [Workflow.Status]. Use struct{} to
// ignore the progress.
//
// Errors: [node.ErrNotFound] (no start of the run is stored), [node.ErrConflict] (it belongs to another agent),
// [node.ErrInvalid], [node.ErrStopped], and an error if the progress is not a P.
func (d WorkflowDef[In, Out]) Status[P any](ctx context.Context, n *node.Node, run string) (s Status[P], err error) {
	for s, err = range d.Watch[P](ctx, n, run) {
		break
	}
	return s, err
}

// Watch yields a run's status at once, and again whenever it has changed. It may skip to the latest one. It ends after the
// status done, failed or cancelled, or after an error. That is ctx.Err() or one of [WorkflowDef.Status].
func (d WorkflowDef[In, Out]) Watch[P any](ctx context.Context, n *node.Node, run string) iter.Seq2[Status[P], error] {
	return func(yield func(Status[P], error) bool) {
		if err := watch(ctx, n, d.o.name, run, yield); err != nil {
			yield(Status[P]{}, fmt.Errorf("run %s of %s: %w", run, d.o.name, err))
		}
	}
}

// watch leaves it to the caller to yield an error.
func watch[P any](ctx context.Context, n *node.Node, workflow, run string, yield func(Status[P], error) bool) error {
	if err := checkRunName(run); err != nil {
		return err
	}
	if err := value.Check(reflect.TypeFor[P]()); err != nil {
		return fmt.Errorf("%w: %w", node.ErrInvalid, err)
	}

	var previous []byte
	for description, err := range embedded.NodeOf(n).Watch(ctx, workflow, record.ResolveRun(run)) {
		if err != nil {
			return err
		}
		s, err := parseStatus[P](description)
		if err != nil {
			return err
		}

		// P may have only some of the progress, and the loop's body may modify it. So compare its encoding.
		current, err := json.Marshal(&s)
		if err != nil {
			return fmt.Errorf("read the progress: %w", err)
		}
		if bytes.Equal(current, previous) {
			continue
		}

		previous = current
		if !yield(s, nil) {
			break
		}
	}
	return nil
}

func parseStatus[P any](description []byte) (s Status[P], err error) {
	var r runStatus
	r.update(description)

	s = Status[P]{State: r.Status, Reason: r.Reason}
	if r.WaitsFor != "" {
		s.Reason = "the run waits for a " + r.WaitsFor
	}
	if string(r.Progress) == "null" {
		return s, nil
	}
	if s.Progress, err = decode[P](content{Data: r.Progress}, false); err != nil {
		return s, fmt.Errorf("read the progress: %w", err)
	}
	return s, nil
}
