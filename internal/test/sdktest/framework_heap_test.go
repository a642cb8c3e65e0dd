//go:build sdk

package sdktest

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// heapApps use user approvals, files, tracing and a stream handler, and can report their heaps.
var heapApps = []framework{
	{javascript, "vercel_heap", "node"},
	{python, "pydantic_heap", "python"},
	{python, "openai_heap", "python"},
}

// heapRuns are the runs of one round. The model calls the tool that the prompt names, and then answers.
var heapRuns = []struct{ name, tool, outcome string }{
	{"interrupted", "wait", "stopped"},
	{"plain", "pay", "answer"},
	{"confirmed", "order", "answer"},
	{"file", "scan", "answer"},
	{"refused", "refuse", "HTTP 400"},
	{"stopped", "refund", "stopped"},
	{"cancelled", "refund", "cancelled"},
}

const promptSize = 40_000

var promptedTool = regexp.MustCompile(`use the tool (\w+)`)

// heapModel keeps no requests, and unlike llmtest it accepts files.
func heapModel(w http.ResponseWriter, r *http.Request, concurrent bool) {
	w.Header().Set("Connection", "close") // in Node.js, an idle connection keeps the workflow that has opened it

	body, err := io.ReadAll(r.Body)
	tool := promptedTool.FindSubmatch(body)
	if err != nil || tool == nil || string(tool[1]) == "refuse" {
		http.Error(w, `{"error":{"message":"no"}}`, http.StatusBadRequest)
		return
	}

	if string(tool[1]) == "wait" {
		if concurrent { // any other workflow would block the only process, so it waits for a retry instead
			<-r.Context().Done()
		}
		http.Error(w, `{"error":{"message":"later"}}`, http.StatusServiceUnavailable)
		return
	}

	message, reason := `{"role":"assistant","content":"answer"}`, "stop"
	if !strings.Contains(string(body), `"tool_call_id"`) {
		message, reason = fmt.Sprintf(`{"role":"assistant","tool_calls":[{"index":0,"id":"call_%s","type":"function",`+
			`"function":{"name":%q,"arguments":"{}"}}]}`, rand.Text(), tool[1]), "tool_calls"
	}

	format, contentType, member := "%s", "application/json", "message"
	if strings.Contains(string(body), `"stream":true`) {
		format, contentType, member = "data: %s\n\ndata: [DONE]\n\n", "text/event-stream", "delta"
	}
	w.Header().Set("Content-Type", contentType)
	fmt.Fprintf(w, format, fmt.Sprintf(`{"id":%q,"object":"chat.completion","created":1,"model":"test",`+
		`"choices":[{"index":0,%q:%s,"finish_reason":%q}],`+
		`"usage":{"prompt_tokens":9,"completion_tokens":1,"total_tokens":10}}`, rand.Text(), member, message, reason))
}

type heapNode struct {
	*agentNode
	rounds int
}

func (f framework) startForHeap(t testing.TB, streamed, concurrent bool) *heapNode {
	model := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		heapModel(w, r, concurrent)
	}))
	t.Cleanup(model.Close)

	n := f.prepare(t, fmt.Sprint("STREAMED=", streamed), fmt.Sprint("CONCURRENT=", concurrent))
	n.env = append(n.env, "MODEL_URL="+model.URL)
	n.args = append(n.args, "--agent-procs", "1")
	n.start()
	return &heapNode{agentNode: n}
}

func (n *heapNode) play(rounds int) {
	n.t.Helper()
	for range rounds {
		n.rounds++
		suffix := fmt.Sprint("-", n.rounds)
		for _, r := range heapRuns {
			n.send("chat", r.name+suffix, "start", "use the tool "+r.tool+strings.Repeat(".", promptSize))
		}

		testkit.Eventually(n.t, "both refunds await approval", func() bool { return len(n.calls("awaiting_approval")) == 2 })
		n.send("chat", "stopped"+suffix, "stop", nil)
		n.send("chat", "interrupted"+suffix, "stop", nil)
		n.post(runPath("chat", "cancelled"+suffix)+"/cancel", nil)

		for _, r := range heapRuns {
			name := r.name + suffix
			n.awaitStop(name)
			wantText(n.t, "the outcome of run "+name, fmt.Sprint(n.state(name)["outcome"], n.run(name).LastError), r.outcome)
		}
	}
}

// heaps returns the bytes that the app's processes use after a garbage collection, and their reports.
func (n *heapNode) heaps() (total float64, reports string) {
	n.t.Helper()
	n.settle()
	for _, pid := range n.processes()[1:] {
		path := filepath.Join(n.dir, fmt.Sprint("heap-", pid))
		must(n.t, syscall.Kill(pid, syscall.SIGUSR2))

		var report []byte
		testkit.Eventually(n.t, "the report of a process", func() bool {
			report, _ = os.ReadFile(path) // it appears when it is complete
			return len(report) > 0
		})
		must(n.t, os.Remove(path))

		var size float64
		_, err := fmt.Sscan(string(report), &size)
		must(n.t, err)
		total, reports = total+size, reports+string(report)+"\n"
	}
	return total, reports
}

// warmUp fills the caches of the app's processes. It returns a function that gives the growth of their heaps since
// then, in bytes per run.
func (n *heapNode) warmUp(rounds int) func() (float64, string) {
	n.t.Helper()
	n.play(1)
	n.heaps() // Python traces its allocations from here on
	n.play(rounds)

	pids, first := n.processes(), n.rounds
	before, _ := n.heaps()
	return func() (float64, string) {
		after, reports := n.heaps()
		if !slices.Equal(pids, n.processes()) {
			n.t.Fatalf("the processes have changed from %v to %v", pids, n.processes())
		}
		return (after - before) / float64((n.rounds-first)*len(heapRuns)), reports
	}
}

// A run that stays in memory keeps its prompt. Caches that are still filling take far less.
func TestFrameworkRunsLeaveNothingBehind(t *testing.T) {
	for _, f := range heapApps {
		for _, streamed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/streamed=%t", f.app, streamed), func(t *testing.T) {
				t.Parallel()
				n := f.startForHeap(t, streamed, streamed)
				growth := n.warmUp(2)
				n.play(12)

				if perRun, reports := growth(); perRun > promptSize/2 {
					t.Errorf("each run leaves %.0f bytes behind:\n%s", perRun, reports)
				}
			})
		}
	}
}

// BenchmarkFrameworkHeap reports what a finished run leaves behind. An iteration is a round of seven runs.
func BenchmarkFrameworkHeap(b *testing.B) {
	for _, f := range heapApps {
		for _, mode := range [][2]bool{{false, false}, {false, true}, {true, false}, {true, true}} {
			b.Run(fmt.Sprintf("%s/streamed=%t/concurrent=%t", f.app, mode[0], mode[1]), func(b *testing.B) {
				n := f.startForHeap(b, mode[0], mode[1])
				growth := n.warmUp(10)
				for b.Loop() {
					n.play(1)
				}

				perRun, reports := growth()
				b.ReportMetric(perRun, "B/run")
				b.Log(reports)
			})
		}
	}
}
