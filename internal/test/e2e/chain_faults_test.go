//go:build faults && linux

package e2e

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

func TestSharedCommitsSurvivePowerCuts(t *testing.T) {
	t.Parallel()
	var disk *loopDisk
	n := newChainNode(t, func() string { disk = newLoopDisk(t); return disk.dir })
	n.crashRepeatedly(envNumber(t, "POSTRIDER_TEST_CUTS", 8), func() { disk.cutPower(n.proc) })
}

func TestSharedCommitsSurviveKills(t *testing.T) {
	t.Parallel()
	n := newChainNode(t, t.TempDir)
	n.crashRepeatedly(envNumber(t, "POSTRIDER_TEST_KILLS", 12), func() { n.proc.stop(syscall.SIGKILL) })
}

// crashRepeatedly crashes the node under load, at each kind of observation in turn. Some crashes follow
// rollbacks. POSTRIDER_TEST_SEED selects the numbers of senders and of observations before each crash.
func (n *chainNode) crashRepeatedly(crashes uint64, crash func()) {
	seed := envNumber(n.T, "POSTRIDER_TEST_SEED", 1)
	n.Logf("POSTRIDER_TEST_SEED=%d, %d crashes", seed, crashes)
	random := rand.New(rand.NewPCG(seed, 0))

	for i := range crashes {
		n.awaitSharing()
		if i%8 == 5 {
			n.refuseDuringStep(1 + random.Int64N(chainLength))
		}

		stop := n.load(1 + int(i/4%2)*(1+random.IntN(4)))
		for j := 0; i%8 == 6 && j < 10; j++ {
			n.sendRefused()
		}

		n.freezeAt([]string{sawCall, sawStep, sawRecord, sawInput}[i%4], 1+random.Int64N(20))
		crash()
		stop()
		n.checkStored() // before the restart, after which a repeated step could hide a loss

		interrupted := selectStrings(n.T, n.db, "SELECT ulid FROM call WHERE status = 'started'")
		n.start()
		n.resolve(interrupted)
		n.awaitIdle()

		stopRunning(n.T, n.proc, syscall.SIGTERM) // no step is speculative in the first minute after a crash
		n.start()
	}
	n.checkEnd()
}

// freezeAt stops the node as soon as count more observations of a kind are made, so that it cannot catch up on a commit.
func (n *chainNode) freezeAt(kind string, count int64) {
	node, frozen := n.proc.Process, make(chan error, 1)
	freeze := func() { frozen <- node.Signal(syscall.SIGSTOP) }
	if kind == sawInput { // the node must have acknowledged the input
		n.at(kind, count, func() { n.afterAck.Store(&freeze) })
	} else {
		n.at(kind, count, freeze)
	}
	n.must(testkit.Receive(n, fmt.Sprint(kind, " number ", count), frozen))
}

// resolve gives interrupted calls an error as their result. None is retried, so the service must see no call twice.
func (n *chainNode) resolve(calls []string) {
	for _, id := range calls {
		testkit.Eventually(n, "call "+id+" is uncertain, and can be resolved", func() bool {
			return succeeds(n.T, binary(n.T), "calls", "resolve", id, "--error", "interrupted", "--db", n.db)
		})
	}
}

// The fsyncs fail and recover until that has lost speculative steps three times. No call becomes uncertain, because its chain
// would not end.
//
// It needs an idle machine, because strace slows the node, and a write waits for a step for only 10 ms.
func TestSharedCommitsSurviveFailingSyncs(t *testing.T) {
	n := newChainNode(t, t.TempDir)
	n.awaitSharing()
	n.refuseDuringStep(2)

	var outages, failed int
	for _, senders := range []int{1, 1, 3} {
		testkit.Eventually(t, "a failed fsync costs a step, or the test is inconclusive", func() bool {
			n.awaitSharing()
			before, stop := n.discardedSteps(), n.load(senders)

			// With one sender, the first transaction to fail is that of this call's result.
			arrived, broken := make(chan struct{}), make(chan struct{})
			n.at(sawCall, 2, func() { close(arrived); awaitUnlessDone(t, broken) })
			testkit.Receive(t, "a call", arrived)
			failures, repair := breakSyncs(t, n.proc.Process.Pid)
			close(broken)

			testkit.Eventually(t, "several fsyncs have failed", func() bool { return failures() >= 4 })
			n.checkStored()
			repair()
			stop()

			n.awaitIdle()
			outages, failed = outages+1, failed+failures()
			return n.discardedSteps() > before
		})
	}

	n.checkEnd()
	t.Logf("%d fsyncs have failed in %d outages", failed, outages)
}

// The transactions of chains follow each other closely, but another process still gets the write lock.
func TestSendSucceedsBetweenSharedCommits(t *testing.T) {
	t.Parallel()
	n := newChainNode(t, t.TempDir)
	n.awaitSharing()

	stop := n.load(8)
	for i := range 10 {
		id := fmt.Sprint("cli-", i)
		output(t, binary(t), "send", "a", "lamp", "--id", id, "--db", n.db)
		n.observe(sawInput, id)
	}
	stop()
	n.checkEnd()
}
