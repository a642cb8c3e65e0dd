package runner_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/runner"
	"postrider/internal/setup"
)

func TestUnmatchedPatternHoldsCallsUntilItIsCorrected(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refunds"}}, func(w *world) {
		w.contains("health", w.runner.Degraded(), "--approve refunds matches no tool, so all calls but those of devices")
		w.send("r", callsOf("c1 refund parallel", "c2 pay parallel", "c3 pay parallel"))
		w.decide(admin.ApproveCall, "c3")
		w.restart()
		w.pass(time.Minute)
		w.want("c1:awaiting_approval c2:awaiting_approval c3:done", "c3", "c3:ok")

		w.options.Approve = []string{"refund"}
		w.restart()
		w.want("c1:awaiting_approval c2:done c3:done", "c3 c2", "c3:ok c2:ok")
		w.equal("health", []string{w.runner.Degraded()}, "")

		w.options.Approve = nil // the refund now waits in its own right
		w.restart()
		w.want("c1:awaiting_approval c2:done c3:done", "c3 c2", "c3:ok c2:ok")
	})
}

func TestUnmatchedPatternHoldsAQueuedCall(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay", "c2 refund"))
		w.options.Approve = []string{"pay", "refunds"}
		w.restart()
		w.decide(admin.ApproveCall, "c1")
		w.want("c1:done c2:awaiting_approval", "c1", "c1:ok")

		w.send("r", `{"withdraw":"unapproved"}`)
		w.want("c1:done c2:cancelled", "c1", "c1:ok c2:cancelled")
	})
}

func TestUnmatchedPatternHoldsNoCallOfADevice(t *testing.T) {
	devices := func() map[string]*setup.Devices { return map[string]*setup.Devices{"a": {}} }
	test(t, runner.Options{Approve: []string{"refunds"}, Devices: devices}, func(w *world) {
		w.send("r", callsOf("c1 pay"))
		w.want("c1:done", "c1", "c1:ok")
	})
}

// changingServer takes a second to list its tools, and is down while it has no list.
type changingServer struct {
	agent.Tool
	names atomic.Pointer[[]string]
}

func (s *changingServer) ListTools(ctx context.Context) ([]agent.ToolInfo, error) {
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
	if names := s.names.Load(); names != nil {
		return listingServer{names: *names}.ListTools(ctx)
	}
	return nil, errors.New("down")
}

func (w *world) addBank(pattern string, names ...string) *changingServer {
	bank := &changingServer{Tool: w.tools["pay"]}
	if names != nil {
		bank.names.Store(&names)
	}
	w.stop()
	w.tools["bank.*"] = bank
	w.options.Approve = []string{pattern}
	w.restart()
	return bank
}

func TestPatternForAServerHoldsOnlyItsCalls(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		bank := w.addBank("bank.refund", "bank.balance", "bank.refund")
		w.pass(time.Minute)
		w.equal("health", []string{w.runner.Degraded()}, "")

		bank.names.Store(&[]string{"bank.balance", "bank.refund_v2"})
		w.send("r", callsOf("c1 pay", "c2 bank.refund_v2"))
		w.pass(time.Minute)
		w.want("c1:done c2:awaiting_approval", "c1", "c1:ok")
		w.contains("health", w.runner.Degraded(), "so all calls of the server bank await approval")
	})
}

func TestPatternThatDependsOnAServerThatIsDown(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		bank := w.addBank("*_transfer")
		w.send("r", callsOf("c1 pay"))
		w.pass(time.Minute)
		w.want("c1:awaiting_approval", "", "")
		w.contains("health", w.runner.Degraded(), "make the server bank list its tools")

		bank.names.Store(&[]string{"bank.balance"})
		w.pass(time.Minute)
		w.want("c1:awaiting_approval", "", "")

		bank.names.Store(&[]string{"bank.balance", "bank.wire_transfer"})
		w.pass(time.Minute)
		w.want("c1:done", "c1", "c1:ok")
		w.equal("health", []string{w.runner.Degraded()}, "")
	})
}

func TestCallsStayPendingWhileAServerStarts(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.addBank("*_transfer", "bank.wire_transfer")
		w.send("r", callsOf("c1 pay"))
		w.want("c1:pending", "", "")
		w.equal("health", []string{w.runner.Degraded()}, "")

		w.pass(time.Second)
		w.want("c1:done", "c1", "c1:ok")
	})
}
