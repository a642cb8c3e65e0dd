package executor

import (
	"sync/atomic"
	"time"
)

// quiet lets one log line a minute through for what repeats.
type quiet struct{ last atomic.Pointer[time.Time] }

func (q *quiet) allow() bool {
	last, now := q.last.Load(), time.Now()
	return (last == nil || now.Sub(*last) >= time.Minute) && q.last.CompareAndSwap(last, &now)
}
