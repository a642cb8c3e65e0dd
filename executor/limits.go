package executor

import (
	"context"
	"errors"
	"time"

	"postrider/internal/sqlite"
)

// checkDisk reports whether the disk is too full to start a step. The remaining space is for acknowledgements and
// retention, which both need it to commit. Workers then release their run after the current step.
func (e *Executor) checkDisk() bool {
	if e.o.Limits.MinFree == 0 {
		return false
	}

	free, size, err := e.store.Disk()
	low := err == nil && free < e.o.Limits.Reserve(size)/4
	e.diskLow.Store(low)
	return low
}

// watchLimits checks the limits at most once a second, and logs once a minute while one is near or reached. It returns
// how long the next check can wait if nothing is committed. Only the scheduler loop calls it.
func (e *Executor) watchLimits(ctx context.Context) time.Duration {
	if e.o.Limits == (Limits{}) {
		return sqlite.Forever
	}

	now := time.Now()
	if wait := time.Second - now.Sub(e.limitsChecked); wait > 0 {
		return wait
	}
	e.limitsChecked = now

	warning, err := Intake(ctx, e.store, "")
	refused := errors.Is(err, ErrRefused)
	e.m.refused.Set(0)
	if refused {
		e.m.refused.Set(1)
	}

	switch { // other errors also occur elsewhere and are logged there
	case refused && e.throttle.Allow("limit reached"):
		e.log.Warn("refusing inputs; steps and the relay continue", "err", err)
	case warning != "" && e.throttle.Allow("limit near"):
		e.log.Warn("an input limit is near, or a tenant has reached its limit", "limit", warning)
	}

	if err != nil || warning != "" {
		return time.Second
	}
	return sqlite.Forever
}
