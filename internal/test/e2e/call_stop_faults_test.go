//go:build faults

package e2e

import (
	"fmt"
	"time"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/test/testkit"
)

// The ways in which the calls of a run are stopped.
const (
	byAgent  = "cancel_calls"
	byExpiry = "expires_in"
	byForce  = "runs cancel --force"
)

// killWhileStopping starts the node, lets a new run make ordered and parallel calls, stops them, and kills the node.
//
// Most rounds leave it to chance which calls have started by then. In every fourth, the first call hangs in its tool, so
// that the second is certainly stopped, and the third certainly overlaps the first.
func (k *killLoop) killWhileStopping(round int) {
	run, fate, staged := fmt.Sprint("stopped-", round), []string{byAgent, byExpiry, byForce}[round%3], round%4 == 0
	k.fates[run] = fate

	first := len(k.calls)
	for range 5 {
		c := wantedCall{Tool: k.anyTool(), Parallel: k.rng.IntN(3) == 0}
		if fate == byExpiry {
			c.ExpiresIn = fmt.Sprint(1+k.rng.IntN(60), "ms")
		}
		k.addCall(run, c)
	}
	calls := k.calls[first:]

	var hangs <-chan struct{}
	if staged {
		calls[0].Tool, calls[0].Parallel, calls[0].ExpiresIn = []string{"once-http", "idem-exec"}[round/4%2], false, ""
		calls[1].Parallel = false
		calls[2].Tool, calls[2].Parallel, calls[2].ExpiresIn = "once-exec", true, ""
		hangs = k.service.holdAt(atArrive, first)
	}
	k.submit(run, "call", calls)
	k.start()
	testkit.Eventually(k, "the calls are stored", func() bool { return k.stored(first).ID != "" })
	if staged {
		testkit.Receive(k, "the first call", hangs)
		testkit.Eventually(k, "the parallel call is done", func() bool { return k.stored(first+2).Status == query.CallDone })
	}

	k.pause(20 * time.Millisecond)
	k.stopCalls(run, calls)
	if staged {
		testkit.Eventually(k, "the second call is stopped", func() bool { return k.stored(first+1).Status == query.CallCancelled })
	}
	k.pause(40 * time.Millisecond)
	k.kill()

	if fate == byForce { // so that the agent receives the results
		_, err := admin.Reopen(k.Context(), k.store, "default", run, "")
		k.must(err)
	}
}

func (k *killLoop) stopCalls(run string, calls []wantedCall) {
	switch k.fates[run] {
	case byAgent:
		var ids []string
		for _, c := range calls[:4] {
			ids = append(ids, c.ID)
		}
		k.submit(run, "cancel", ids)
	case byForce:
		_, err := admin.ForceCancel(k.Context(), k.store, "default", run, "")
		k.must(err)
	}
}

// checkStopped checks that each way has stopped some calls in time and others too late, and no call that it should not.
// checkLog checks that the stopped ones never reached their tools.
func (k *killLoop) checkStopped() {
	inTime, tooLate := map[string]int{}, map[string]int{}
	for n, c := range k.calls {
		fate, stored := k.fates[c.Args.Run], k.stored(n)
		switch {
		case stored.Status != query.CallCancelled:
			tooLate[fate]++
		case fate == "" || (fate == byExpiry) != (stored.Outcome == "expired"):
			k.Errorf("call %d of run %s is %s", n, c.Args.Run, stored.Outcome)
		default:
			inTime[fate]++
		}
	}

	for _, fate := range []string{byAgent, byExpiry, byForce} {
		k.Logf("%s stopped %d of %d calls", fate, inTime[fate], inTime[fate]+tooLate[fate])
		if inTime[fate] == 0 || tooLate[fate] == 0 {
			k.Errorf("%s stopped no call, or all", fate)
		}
	}
}
