package outbox

import (
	"context"
	"slices"
	"sync"

	"postrider/internal/sqlite"
)

// maxEarlyReceipts bounds the memory of earlyReceipts. A command whose receipt is forgotten is resent.
const maxEarlyReceipts = 4096

// earlyReceipts keeps the receipts that arrived before Ack stored their commands as shipped. The receiver only has to commit
// sooner than this node, so that is common on a fast network. Ack applies them; otherwise those commands would be resent.
//
// Applying a receipt twice has no effect, so add and apply may be called from a write unit.
type earlyReceipts struct {
	mu   sync.Mutex
	list []receiptRange // oldest first
}

func (e *earlyReceipts) add(r receiptRange) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list[max(0, len(e.list)+1-maxEarlyReceipts):], r)
}

// apply stores the receipts for the commands that tx has just marked as shipped.
func (e *earlyReceipts) apply(ctx context.Context, tx *sqlite.Tx, s *Shipped) error {
	if len(s.Commands) == 0 {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range e.list {
		if r.branch == s.Branch && r.lo <= s.LSN {
			if _, err := r.store(ctx, tx); err != nil {
				return err
			}
		}
	}
	return nil
}

// forgetShipped removes the receipts that a committed Ack has applied completely.
func (e *earlyReceipts) forgetShipped(shipped []Shipped) {
	e.forget(func(r receiptRange) bool {
		return slices.ContainsFunc(shipped, func(s Shipped) bool { return s.Branch == r.branch && r.hi <= s.LSN })
	})
}

// forgetBefore removes a receiver's receipts from earlier epochs, because a restore may have lost their commands.
func (e *earlyReceipts) forgetBefore(receiver string, epoch int64) {
	e.forget(func(r receiptRange) bool { return r.from == receiver && r.epoch < epoch })
}

func (e *earlyReceipts) forget(match func(receiptRange) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = slices.DeleteFunc(e.list, match)
}
