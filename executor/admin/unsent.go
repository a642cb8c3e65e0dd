package admin

import (
	"context"
	"fmt"
	"math"
	"slices"

	"postrider/executor/internal/validate"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// maxUnsent limits the list of an Unsent.
const maxUnsent = 20

// Unsent lists the messages of a run that the broker has not acknowledged. They are sent even if the run has ended.
type Unsent struct {
	Messages    []outbox.PendingMessage `json:"messages"`     // the oldest 20
	More        bool                    `json:"more"`         // the run has further unsent messages
	DropCommand string                  `json:"drop_command"` // the command line that drops all unsent messages
}

// UnsentMessages lists the pending messages of a run, for either broker. It returns nil if there are none.
func UnsentMessages(ctx context.Context, store *sqlite.Store, tenant, run string) (*Unsent, error) {
	search := outbox.MessageSearch{Tenant: tenant, Run: run, Limit: maxUnsent + 1}
	search, err := search.Continue(ctx, store)
	return newUnsent(search), err
}

func newUnsent(s outbox.MessageSearch) *Unsent {
	if len(s.Found) == 0 {
		return nil
	}
	return &Unsent{
		Messages:    s.Found[:min(len(s.Found), maxUnsent)],
		More:        len(s.Found) > maxUnsent,
		DropCommand: fmt.Sprintf("postrider outbox drop --pending --run %s --tenant %s", s.Run, s.Tenant),
	}
}

// DropMessages drops all pending messages of a run. One that is in flight may still arrive. Otherwise it works like
// DropRecords with Selection.Run.
func DropMessages(ctx context.Context, store *sqlite.Store, tenant, run, reason string) ([]Handled, error) {
	search, err := outbox.MessageSearch{Tenant: tenant, Run: run, Limit: math.MaxInt}.Continue(ctx, store)
	if err != nil {
		return nil, err
	}

	rows := make([]int64, len(search.Found))
	for i, m := range search.Found {
		rows[i] = m.ID
	}
	slices.Sort(rows)

	next := func(_ context.Context, _ *sqlite.Tx, _ Selection, after Handled) ([]int64, error) {
		first, _ := slices.BinarySearch(rows, after.Row+1)
		return rows[first:min(first+batchSize, len(rows))], nil
	}
	return applyToSelection(ctx, store, Selection{Tenant: tenant, Run: run}, reason, dropRecord, next)
}

// ReleaseBacklog makes a node whose broker is off treat its earlier backlog like new records. It returns the number of runs
// that had one, or ErrConflict if the node was last started in another mode.
func ReleaseBacklog(ctx context.Context, store *sqlite.Store) (runs int64, err error) {
	switch mode, err := setup.ReadUplinkMode(ctx, store); {
	case err != nil:
		return 0, err
	case !mode.Off:
		return 0, fmt.Errorf("%w: the node was not last started with --broker off", validate.ErrConflict)
	}
	if runs, _, err = outbox.New(store, "").EarlierBacklog(ctx); runs == 0 {
		return 0, err
	}

	return runs, store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if err := (setup.UplinkMode{Off: true}).Save(ctx, tx); err != nil {
			return err
		}
		return audit(ctx, tx, "release", "backlog", fmt.Sprint("runs: ", runs))
	})
}
