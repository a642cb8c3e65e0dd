package durable

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"postrider/durable/internal/value"
	"postrider/executor"
	"postrider/internal/embedded"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/node"
)

// Signal is a kind of input, declared once for the workflow that receives it and for the code that calls [WorkflowDef.Send].
type Signal[T any] struct{ name string }

// NewSignal declares a signal. Its name is the type of its inputs, so [Receive] and "postrider send" work with it too. The
// names start, workflow.timer and workflow.message are reserved, and so is the prefix "postrider.".
func NewSignal[T any](name string) Signal[T] { return Signal[T]{name} }

// Receive is the function [Receive] for the signal.
func (s Signal[T]) Receive(w *Workflow, timeout time.Duration) (T, error) {
	w.enter().check(s.check())
	return Receive[T](w, s.name, timeout)
}

// Case is the function [Case] for the signal.
func (s Signal[T]) Case(data *T, match func(T) bool) SelectCase {
	if err := s.check(); err != nil {
		return SelectCase{err: err}
	}
	return Case(s.name, data, match)
}

func (s Signal[T]) check() error {
	if s.name == "" || len(s.name) > 255 {
		return fmt.Errorf("the name of a signal has %d bytes; give NewSignal one of 1 to 255", len(s.name))
	}
	if err := record.CheckText(s.name); err != nil {
		return fmt.Errorf("the name of the signal %q %w", s.name, err)
	}

	isOwnInput := slices.Contains([]string{journal.Start, journal.TypeTimer, journal.TypeMessage}, s.name)
	if isOwnInput || strings.HasPrefix(s.name, "postrider.") {
		return fmt.Errorf("the name of the signal %q is reserved; choose another", s.name)
	}
	return value.Check(reflect.TypeFor[T]())
}

// Send gives a signal to a run in the default tenant. With a node, it returns when the signal is durable. The run keeps the
// signal until it receives it. Each call sends another one.
//
// It returns [node.ErrNotFound] unless the run's start is stored, so a later run of that name never gets the signal. It
// returns [node.ErrConflict] if the run has ended or belongs to another agent. The other errors are those of
// [node.Node.Send].
func (d WorkflowDef[In, Out]) Send[T any](ctx context.Context, n Sender, run string, signal Signal[T], v T) error {
	to := embedded.SenderOf(n)

	in, err := signal.input(d.o.name, run, v)
	if err != nil {
		err = to.Fail(err)
	} else {
		err = to.Submit(ctx, executor.AfterStart(in.WithDefaults()))
	}

	if err != nil {
		return fmt.Errorf("send %s to run %s of %s: %w", signal.name, run, d.o.name, err)
	}
	return nil
}

func (s Signal[T]) input(workflow, run string, v T) (embedded.Input, error) {
	if err := checkRunName(run); err != nil {
		return embedded.Input{}, err
	}
	if err := s.check(); err != nil {
		return embedded.Input{}, fmt.Errorf("%w: %w", node.ErrInvalid, err)
	}

	data, err := value.EncodeFor(v, reflect.TypeFor[T]())
	if err != nil {
		return embedded.Input{}, fmt.Errorf("%w: %w", node.ErrInvalid, err)
	}
	return embedded.Input{Agent: workflow, Run: run, Type: s.name, Data: data}, nil
}
