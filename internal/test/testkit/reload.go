package testkit

import (
	"context"
	"errors"
	"sync/atomic"
)

// ReloadsOnce can be embedded in an agent. It acts as if the agent's file were invalid from its second reload on.
type ReloadsOnce struct{ reloads atomic.Int64 }

// Reload fails unless it is called for the first time.
func (r *ReloadsOnce) Reload(context.Context) error {
	if r.reloads.Add(1) > 1 {
		return errors.New("line 2: invalid")
	}
	return nil
}
