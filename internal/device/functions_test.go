package device

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var errHung = errors.New("hung")

func hang(context.Context) error {
	<-time.After(FunctionTimeout)
	return errHung
}

func awaitProcess(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func succeed(context.Context) error { return nil }

func TestFunctionThatKeepsHangingIsSuspendedBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log failureLog
		want := func(device string, f func(context.Context) error, want error) {
			t.Helper()
			if err := log.call(t.Context(), function{"reads", device}, forever, f); !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}

		want("1", hang, errHung)
		want("1", succeed, nil) // one bad report costs no other
		want("1", hang, errHung)
		want("1", hang, errHung)
		want("1", succeed, errSuspended)
		want("2", succeed, nil)

		<-time.After(suspension)
		want("1", hang, errHung)
		want("1", succeed, errSuspended)

		<-time.After(suspension)
		want("1", succeed, nil)
	})
}

func TestFunctionDelaysTheEndOfAHoldOnlyOnce(t *testing.T) {
	for left, want := range map[time.Duration]time.Duration{
		0: FunctionTimeout, 12 * time.Second: 12 * time.Second, forever: maxWait,
	} {
		synctest.Test(t, func(t *testing.T) {
			var log failureLog
			begin := time.Now()
			_ = log.call(t.Context(), function{}, left, awaitProcess)
			err := log.call(t.Context(), function{}, 0, awaitProcess)

			if took := time.Since(begin); took != want || !errors.Is(err, errHoldIsDue) {
				t.Errorf("with %v left, got %v after %v, want %v after %v", left, err, took, errHoldIsDue, want)
			}
		})
	}
}
