package durable

import (
	"context"
	"sync"
)

// tasks counts the goroutines of a workflow. Unlike with a sync.WaitGroup, a wait can end early, because Go cannot stop a
// user's function that ignores its context.
type tasks struct {
	mu    sync.Mutex
	count int
	idle  chan struct{} // closed when count reaches 0
}

func (t *tasks) start(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count++
	if t.count == 1 {
		t.idle = make(chan struct{})
	}

	go func() {
		defer t.end()
		growStack(0)
		f()
	}()
}

// growStack gives a new goroutine the stack that JSON needs. Growing later takes several copies of many frames.
//
//go:noinline
func growStack(i int) byte {
	var frame [6 << 10]byte
	return frame[i]
}

func (t *tasks) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count--
	if t.count == 0 {
		close(t.idle)
	}
}

func (t *tasks) wait(ctx context.Context) error {
	t.mu.Lock()
	idle, count := t.idle, t.count
	t.mu.Unlock()
	if count == 0 {
		return nil
	}

	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
