package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/executor/runner"
)

// deferringTool claims that its results have the given size.
type deferringTool struct {
	agent.Tool
	size int
	load func() (json.RawMessage, error)
}

func (d deferringTool) CallDeferred(context.Context, agent.ToolRequest) (int, func() (json.RawMessage, error), error) {
	return d.size, d.load, nil
}

func TestOnlyFewLargeResultsAreLoadedAtOnce(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		var loaded atomic.Int64
		release := make(chan struct{})
		w.stop()
		w.tools["pay"] = deferringTool{size: 1 << 20, load: func() (json.RawMessage, error) {
			loaded.Add(1)
			<-release
			return nil, nil
		}}
		w.restart()

		for i := range 10 {
			w.send(fmt.Sprint("large", i), callsOf(fmt.Sprint("c", i, " pay")))
		}
		w.send("r", callsOf("small refund"))
		if n, status := loaded.Load(), w.call("small").Status; n != 2 || status != "done" {
			w.Errorf("%d large results are in memory, and the call with a small one is %s", n, status)
		}

		close(release)
		w.settle()
		w.equal("unfinished calls", w.column("SELECT call_id FROM call WHERE finished = 0"), "")
	})
}

func TestResultThatCannotBeLoadedIsUncertain(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.stop()
		w.tools["pay"] = deferringTool{size: 8 << 20, load: func() (json.RawMessage, error) {
			return nil, &agent.UncertainError{Err: errors.New("the disk failed")}
		}}
		w.restart()

		w.send("r", callsOf("c1 pay"))
		w.send("s", callsOf("s1 pay"))
		w.want("c1:uncertain s1:uncertain", "", "")
	})
}
