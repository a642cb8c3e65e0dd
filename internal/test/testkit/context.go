package testkit

import (
	"context"
	"sync/atomic"
)

// OnDoneCall returns a context that calls f during the nth call of its Done method. database/sql calls Done before each
// statement, so a test that counts n up from 1 runs f between any two statements of the code under test. It may hold the
// lock of its connection pool then, so f must not use the same store.
func OnDoneCall(ctx context.Context, n int64, f func()) context.Context {
	c := &hookedContext{Context: ctx, f: f}
	c.left.Store(n)
	return c
}

type hookedContext struct {
	context.Context
	f    func()
	left atomic.Int64
}

func (c *hookedContext) Done() <-chan struct{} {
	if c.left.Add(-1) == 0 {
		c.f()
	}
	return c.Context.Done()
}
