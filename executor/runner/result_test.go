package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/executor/runner"
)

type loader = func() (result, structured json.RawMessage, err error)

// deferringTool claims that its results have the given size.
type deferringTool struct {
	agent.Tool
	size int
	load loader
}

func (d deferringTool) CallDeferred(context.Context, agent.ToolRequest) (int, loader, error) {
	return d.size, d.load, nil
}

func TestOnlyFewLargeResultsAreLoadedAtOnce(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		var loaded atomic.Int64
		release := make(chan struct{})
		w.stop()
		w.tools["pay"] = deferringTool{size: 1 << 20, load: func() (_, _ json.RawMessage, _ error) {
			loaded.Add(1)
			<-release
			return nil, nil, nil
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
		w.tools["pay"] = deferringTool{size: 8 << 20, load: func() (_, _ json.RawMessage, _ error) {
			return nil, nil, &agent.UncertainError{Err: errors.New("the disk failed")}
		}}
		w.restart()

		w.send("r", callsOf("c1 pay"))
		w.send("s", callsOf("s1 pay"))
		w.want("c1:uncertain s1:uncertain", "", "")
	})
}

// The limit applies to each of the two, so that structured content never makes a result too large.
func TestStructuredContentArrivesBesideTheResult(t *testing.T) {
	const result, structured = `{"structuredContent":[1.0, "<"]}`, `[1.0, "<"]`
	test(t, runner.Options{MaxResult: len(result)}, func(w *world) {
		w.stop()
		w.tools["pay"] = deferringTool{load: func() (_, _ json.RawMessage, _ error) {
			return []byte(result), []byte(structured), nil
		}}
		w.tools["jam"] = deferringTool{load: func() (_, _ json.RawMessage, _ error) {
			return nil, []byte(`{"code":7}`), &agent.FinalError{Err: errors.New("jammed")}
		}}
		w.restart()

		w.send("r", callsOf("c1 pay", "c2 jam", "c3 refund"))
		inputs := w.column("SELECT CAST(data AS TEXT) FROM inbox WHERE source = 'call' ORDER BY id")
		w.equal("inputs", inputs[:2],
			`{"id":"c1","tool":"pay","status":"ok","result":`+result+`,"error":"","structured":`+structured+`} `+
				`{"id":"c2","tool":"jam","status":"error","result":null,"error":"jammed","structured":{"code":7}}`)
		if strings.Contains(inputs[2], "structured") {
			w.Errorf("the result of another tool has changed: %s", inputs[2])
		}

		w.equal("stored content", each(w.calls(), func(c query.CallInfo) string {
			c, err := query.ReadCall(w.Context(), w.store, c.ID)
			w.must(err)
			return c.CallID + "=" + string(c.Structured)
		}), "c1="+structured+` c2={"code":7} c3=`)
	})
}
