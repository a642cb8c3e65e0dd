package inbox

import (
	"context"

	"github.com/oklog/ulid/v2"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Forwarder lends the due inputs of best-effort routes to whoever has a connection.
type Forwarder struct {
	store  *sqlite.Store
	node   string
	branch string // of these commands' keys: no record of the outbox has it
	epoch  int64
	lsn    int64
	cursor cursor
}

// NewForwarder returns the forwarder of a node's store. It is for one caller at a time.
func NewForwarder(store *sqlite.Store, id sqlite.Node) *Forwarder {
	return &Forwarder{store: store, node: id.Name, epoch: id.Epoch, branch: ulid.Make().String()}
}

// Forward calls send for each due input of a best-effort route, and retires it once send returned nil; n says how many
// were. An error of send ends the round: they stay, and are sent again.
func (f *Forwarder) Forward(ctx context.Context, send func(ctx context.Context, r *record.Record) error) (n int, err error) {
	rows, err := f.cursor.next(ctx, f.store, bestEffortOnly, RouteBatchSize)
	if err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			f.cursor = cursor{} // they are still there
		}
	}()
	w := directTransport{f, func(ctx context.Context, r *record.Record) error {
		err := send(ctx, r)
		if err == nil {
			n++
		}
		return err
	}}
	for len(rows) > 0 && err == nil {
		err = handOver(ctx, f.store, w, rows[:1])
		rows = rows[1:]
	}
	return n, err
}

// directTransport is the way of a best-effort route. It has no Store.
type directTransport struct {
	f    *Forwarder
	send func(ctx context.Context, r *record.Record) error
}

func (w directTransport) Send(ctx context.Context, r *record.Record) error {
	w.f.lsn++
	r.Node, r.Epoch, r.Gen, r.LSN, r.Recorded = w.f.node, w.f.epoch, 1, w.f.lsn, r.Occurred
	r.Key = record.BranchKey{Tenant: r.Key.Tenant, Run: record.NodeRun, Branch: w.f.branch}
	return w.send(ctx, r)
}
