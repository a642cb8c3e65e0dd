// Package testkit provides the fixtures that tests share: a temporary node database, an adjustable clock, a log buffer,
// and waits with one generous deadline.
package testkit

import "time"

// Timeout is the deadline for anything that a test expects to happen. It only turns a hang into a failure, so it is long
// enough for an overloaded machine. Use it also for every product timeout that is not the one under test.
const Timeout = 2 * time.Minute

// T is the part of testing.TB that waits need. Property tests implement it too.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Eventually polls until ok returns true, and fails the test after Timeout. The condition must stay true once it is reached.
//
// To leave the processor to the code under test, the pause grows from 1 ms to 25 ms, and later to a hundredth of the time waited.
// If checks are slow, it grows to four times their duration, up to half a second.
func Eventually(t T, what string, ok func() bool) {
	t.Helper()
	EventuallyEvery(t, time.Millisecond, what, ok)
}

// EventuallyEvery is Eventually with a minimum interval, for a condition that is expensive to check.
func EventuallyEvery(t T, interval time.Duration, what string, ok func() bool) {
	t.Helper()
	for start := time.Now(); ; {
		checked := time.Now()
		if ok() {
			return
		}
		took, waited := time.Since(checked), time.Since(start)
		if waited > Timeout {
			t.Fatalf("timed out after %s waiting for: %s", Timeout, what)
		}
		<-time.After(max(interval+min(waited/10, 24*time.Millisecond), waited/100, min(4*took, waited, time.Second/2)))
	}
}

// Receive returns the next value from c, or the zero value if c is closed. It fails the test after Timeout.
func Receive[V any](t T, what string, c <-chan V) (v V) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(Timeout):
		t.Fatalf("timed out after %s waiting for: %s", Timeout, what)
	}
	return v
}
