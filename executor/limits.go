package executor

import (
	"context"
	"errors"
	"time"
)

// checkDisk says whether so little is left on the disk that no step may begin: the rest is for acknowledgements, and for
// removing old rows, which both need room to be committed. Those in hand let go of their run after their step.
func (e *Executor) checkDisk() bool {
	if e.o.Limits.MinFree == 0 {
		return false
	}
	left, size, err := e.store.Disk()
	is := err == nil && left < e.o.Limits.Reserve(size)/4
	e.diskLow.Store(is)
	return is
}

// watchLimits looks at the limits, at most once a second, and says when one is near or reached, once a minute. It is for one
// goroutine.
func (e *Executor) watchLimits(ctx context.Context) {
	now := time.Now()
	if e.o.Limits == (Limits{}) || now.Sub(e.limitsChecked) < time.Second {
		return
	}
	e.limitsChecked = now
	near, err := Intake(ctx, e.store, "")
	refused := errors.Is(err, ErrRefused)
	e.m.refused.Set(0)
	if refused {
		e.m.refused.Set(1)
	}
	switch { // what else fails here fails elsewhere too, which says so
	case refused && e.throttle.Allow("limit reached"):
		e.log.Warn("inputs are refused; steps and the relay go on", "err", err)
	case near != "" && e.throttle.Allow("limit near"):
		e.log.Warn("a limit for inputs is near, or reached by a tenant", "limit", near)
	}
}
