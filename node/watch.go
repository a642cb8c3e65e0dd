package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	"postrider/executor"
	"postrider/internal/ops"
	"postrider/internal/record"
)

// A watch reads its run only after a change. The executor reports the steps that change the progress or end the run. The
// queries that all who wait for a result share find the rest, such as a pause or a call that needs a decision.

func (n internals) Watch(ctx context.Context, workflow, run string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		waiting, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(n.lifetime, cancel)()

		w := &watch{n: n.Node, q: ops.ResultQuery{Tenant: record.DefaultTenant, Agent: workflow, Run: run}}
		defer n.executor.ListenToProgress(record.DefaultTenant, run, w.noteStep)()

		for {
			unchanged := w.renew(waiting)
			stopped := n.lifetime.Err() != nil // read first, so that the node's last step is not missed

			result, err := w.read(ctx)
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(result.JSON, nil) || result.Ended {
				return
			}
			if stopped {
				yield(nil, ErrStopped)
				return
			}

			n.api.AwaitChangeUntil(waiting, unchanged, result.Family)
		}
	}
}

// watch is the state of one loop over Watch.
type watch struct {
	n   *Node
	q   ops.ResultQuery
	row int64 // run.id; 0 before the first read

	mu   sync.Mutex
	wake context.CancelFunc

	// final is the step that has ended the run. Retention may remove the run while the loop's body is busy.
	final executor.Progress
}

// renew returns a context that ends with ctx, or after the next step that the executor reports.
func (w *watch) renew(ctx context.Context) (unchanged context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.wake != nil {
		w.wake()
	}
	unchanged, w.wake = context.WithCancel(ctx)
	return unchanged
}

func (w *watch) noteStep(p executor.Progress) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if p.Ended && !w.final.Ended {
		w.final = p
	}
	if w.wake != nil {
		w.wake()
	}
}

// read describes the run as it is now, or as it has ended.
func (w *watch) read(ctx context.Context) (ops.Result, error) {
	if err := ctx.Err(); err != nil {
		return ops.Result{}, err
	}

	if result, ok := w.readEnd(); ok {
		return result, nil
	}

	result, err := w.readStored(ctx)
	if err == nil {
		return result, nil
	}
	if result, ok := w.readEnd(); ok { // the run has ended and been removed meanwhile
		return result, nil
	}
	if w.n.lifetime.Err() != nil {
		return ops.Result{}, ErrStopped // the database is closed
	}
	return ops.Result{}, cmp.Or(ctx.Err(), err)
}

func (w *watch) readEnd() (_ ops.Result, ok bool) {
	w.mu.Lock()
	final := w.final
	w.mu.Unlock()

	if !final.Ended || final.Row != w.row { // another run may have had the name, or have it now
		return ops.Result{}, false
	}
	return w.q.End(final.State, final.Failed), true
}

func (w *watch) readStored(ctx context.Context) (ops.Result, error) {
	w.q.Unattended = w.n.executor.Unattended()
	result, err := w.q.Read(ctx, w.n.Store())

	// The read does not tell another agent's run from none, or a pending start from a run that has only early inputs.
	if errors.Is(err, ErrNotFound) || err == nil && result.AwaitsStart {
		unknown := w.n.executor.CheckKnown(ctx, w.q.Agent, w.q.Run)
		if errors.Is(unknown, ErrNotFound) && err == nil { // the run may have refused its start since the read
			if result, err = w.q.Read(ctx, w.n.Store()); !result.AwaitsStart {
				unknown = nil
			}
		}
		err = cmp.Or(unknown, err)
	}
	if err != nil {
		return ops.Result{}, err
	}

	row := result.Runs[0].Row
	if w.row != 0 && w.row != row {
		return ops.Result{}, errReplaced
	}
	w.row = row
	return result, nil
}

var errReplaced = fmt.Errorf("%w: it was removed, and another run has its name", ErrNotFound)
