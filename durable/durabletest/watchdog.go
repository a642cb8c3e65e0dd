package durabletest

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// checkInterval is the real time between two checks of a bubble. Limits count checks, so a stalled machine causes no alarm.
var checkInterval = time.Second

// watchdog fails a test whose bubble cannot finish. It runs outside the bubble, in real time.
type watchdog struct {
	test   atomic.Pointer[goroutine] // the goroutine that runs the test's function
	checks atomic.Int64
	stuck  chan string // is not the bubble's, so a goroutine that blocks on it stops virtual time
}

// run is synctest.Test. Nothing can interrupt the goroutines of a bubble that is stuck, so run then leaves them behind.
func (w *watchdog) run(t *testing.T, f func(*testing.T)) {
	t.Helper()
	w.stuck = make(chan string)

	var returned bool
	ended := make(chan any, 1)
	go func() {
		defer func() { ended <- recover() }()
		synctest.Test(t, func(t *testing.T) {
			w.test.Store(new(currentGoroutine()))
			f(t)
		})
		returned = true
	}()

	var last socketWait
	pause := checkInterval
	for unchanged := 0; ; {
		select {
		case p := <-ended:
			if p != nil {
				panic(p) // a deadlock
			}
			if !returned {
				runtime.Goexit() // completes the t.FailNow of synctest.Test
			}
			return
		case problem := <-w.stuck:
			t.Fatal(problem)
		case <-time.After(pause):
		}

		begin := time.Now()
		wait := w.check()
		pause = max(checkInterval, 10*time.Since(begin)) // a dump of many goroutines stops the process for long

		if wait.stacks != last.stacks {
			unchanged = 0
		}
		last = wait

		unchanged++
		if wait.limit > 0 && unchanged >= wait.limit {
			t.Fatalf("the network blocks the test%s:%s", w.testPlace(), wait.problem)
		}
	}
}

func (w *watchdog) check() socketWait {
	w.checks.Add(1)
	if test := w.test.Load(); test != nil {
		return findSocketWait(test.neighbors())
	}
	return socketWait{}
}

// testPlace returns " at FILE:LINE" if the test's goroutine is in the user's code.
func (w *watchdog) testPlace() string {
	test := w.test.Load()
	for _, g := range test.neighbors() {
		if line := g.userLine(); g.id == test.id && line != "" {
			return " at " + line
		}
	}
	return ""
}

// abandon fails the test from within the bubble, and stops its time. It never returns.
func (w *watchdog) abandon(problem string) {
	w.stuck <- problem
	<-w.stuck
}
