package inbox

import (
	"context"
	"time"

	"github.com/oklog/ulid/v2"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Forwarder sends the due inputs of best-effort routes over a connection that its caller provides.
type Forwarder struct {
	store *sqlite.Store
	node  string
	// branch is the branch ID in the commands' keys. No outbox record uses it.
	branch string
	epoch  int64
	lsn    int64
	cursor cursor
}

// NewForwarder returns a Forwarder for a node's store. It is not safe for concurrent use.
func NewForwarder(store *sqlite.Store, id sqlite.Node) *Forwarder {
	return &Forwarder{store: store, node: id.Name, epoch: id.Epoch, branch: ulid.Make().String()}
}

// Forward calls send for a batch of due inputs of best-effort routes, and marks each as handed over once send returns
// nil. It returns the number sent. An error from send ends the batch, and the unsent inputs stay for a retry.
func (f *Forwarder) Forward(
	ctx context.Context, send func(ctx context.Context, r *record.Record) error,
) (n int, err error) {
	rows, err := f.cursor.next(ctx, f.store, bestEffortOnly, RouteBatchSize)
	if err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			f.cursor = cursor{} // rescan the inputs that were not sent
		}
	}()

	tr := directTransport{f, func(ctx context.Context, r *record.Record) error {
		if err := send(ctx, r); err != nil {
			return err
		}
		n++
		return nil
	}}

	for i := range rows {
		if err := handOver(ctx, f.store, tr, rows[i:i+1]); err != nil {
			return n, err
		}
	}
	return n, nil
}

// Delay returns how long Forward will find nothing, unless something is committed. It is at most zero while an input is
// due.
func (f *Forwarder) Delay() time.Duration { return f.cursor.delay(f.store) }

// directTransport serves best-effort routes. It is not durable.
type directTransport struct {
	f    *Forwarder
	send func(ctx context.Context, r *record.Record) error
}

// Send gives the command its key and LSN, and passes it to the caller's function.
func (tr directTransport) Send(ctx context.Context, r *record.Record) error {
	tr.f.lsn++
	r.Node = tr.f.node
	r.Epoch = tr.f.epoch
	r.Gen = 1
	r.LSN = tr.f.lsn
	r.Recorded = r.Occurred
	r.Key = record.BranchKey{Tenant: r.Key.Tenant, Run: record.NodeRun, Branch: tr.f.branch}
	return tr.send(ctx, r)
}
