package durable

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestHungDeviceFunctionLeavesFewGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release, calls := make(chan struct{}), make(chan string, 100)
		driver := DeviceOptions[string]{Payload: func(value string, _ int) any {
			calls <- value
			if value == "OPEN" {
				<-release
			}
			return value
		}}.driver()
		encode := func(device, value string, seconds int) error {
			_, err := driver.Payload(context.Background(), device, value, seconds)
			return err
		}

		for range 2 * maxHungCalls {
			if encode("1", "OPEN", 60) == nil {
				t.Fatal("a call that hangs has succeeded")
			}
		}
		if len(calls) != maxHungCalls {
			t.Errorf("%d calls hang, want %d", len(calls), maxHungCalls)
		}
		if err := encode("1", "CLOSE", 0); err != nil {
			t.Errorf("the command for rest: %v", err)
		}
		if err := encode("2", "HALF", 60); err != nil {
			t.Errorf("another device: %v", err)
		}

		close(release)
		synctest.Wait()
		if err := encode("1", "OPEN", 60); err != nil {
			t.Errorf("after the calls have returned: %v", err)
		}
	})
}
