package agenthost

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// hangsWithoutInput answers a step that has an input with its process ID.
const hangsWithoutInput = `while IFS= read -r line; do
	case $line in *'"input":null'*) echo '{"log":"in flight"}'; exec sleep 1000 ;; esac
	echo "${line%%,\"tenant\"*},\"state\":$$}"
done`

func TestWaitingFunctionsLeaveAStartedProcessToOtherAgents(t *testing.T) {
	t.Parallel()
	for name, inFlight := range map[string]int{"default limit": 3, "explicit limit": 2, "dev": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newGrowingHost(t, hangsWithoutInput, ExecOptions{IdleTimeout: time.Nanosecond, Reload: name == "dev"})
			if name == "default limit" {
				h.reserved = map[string]chan struct{}{}
			}
			h.keepSpare(func() bool { return true })

			lamp := func() string {
				ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
				defer cancel()
				effects, err := h.Step(ctx, step("press"))
				testkit.Must(t, err)
				return string(effects.State)
			}
			first := lamp()

			var requests sync.WaitGroup
			t.Cleanup(requests.Wait)
			request := step("")
			request.Agent, request.Input = "assistant", nil
			for range 50 {
				requests.Go(func() { _, _ = h.Step(t.Context(), request) })
			}
			h.waitLog("in flight", inFlight)

			for range 3 {
				if pid := lamp(); pid != first {
					t.Errorf("the lamp has moved from process %s to %s", first, pid)
				}
				testkit.Eventually(t, "the pool has shrunk", func() bool {
					h.mu.Lock()
					defer h.mu.Unlock()
					return h.shrinkTimer == nil
				})
			}

			other := request
			other.Agent = "another workflow"
			requests.Go(func() { _, _ = h.Step(t.Context(), other) })
			h.waitLog("in flight", inFlight+1)
		})
	}
}

func TestPoolGrowsOnlyWithinTheMemory(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("reads /proc")
	}

	command, release := blocking(t)
	h := newGrowingHost(t, command, ExecOptions{})
	h.startSteps(3)
	testkit.Eventually(t, "the pool grows", func() bool { return h.ExtraSlots() == 2 })

	h.memory = 1 << 10
	testkit.Eventually(t, "the pool has no extra slot", func() bool { return h.ExtraSlots() == 0 })
	release()
}
