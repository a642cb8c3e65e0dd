package durable

import (
	"context"
	"fmt"
	"sync"

	"postrider/internal/device"
)

// maxHungCalls limits the goroutines that a function which never returns can leave behind for one device.
const maxHungCalls = 8

// deviceFunction is Reads or Payload, as one device uses it. The command for rest counts apart, so that no other can block it.
type deviceFunction struct {
	name, device string
	forRest      bool
}

// runningFunctions counts the calls that have not returned.
type runningFunctions struct {
	mu     sync.Mutex
	counts map[deviceFunction]int
}

func (r *runningFunctions) begin(key deviceFunction) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.counts[key] >= maxHungCalls {
		return false
	}
	r.counts[key]++
	return true
}

func (r *runningFunctions) end(key deviceFunction) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[key]--
}

// guardFunction turns a panic or a hang of Reads or Payload into an error.
func guardFunction[T any](
	ctx context.Context, running *runningFunctions, key deviceFunction, f func() (T, error),
) (none T, _ error) {
	if !running.begin(key) {
		return none, fmt.Errorf("%s is not called, because %d earlier calls for this device still hang", key.name, maxHungCalls)
	}

	ctx, cancel := context.WithTimeout(ctx, device.FunctionTimeout)
	defer cancel()

	return guardHandler(ctx, func() (result T, err error) {
		defer running.end(key)
		defer func() {
			if p := recover(); p != nil {
				err = panicked(p)
			}
		}()
		return f()
	})
}
