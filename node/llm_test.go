package node_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/host/llm"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
	"postrider/node"
)

// The tests of the llm agent on a whole node are here because package llm has internal tests. Next to those, they would
// make Go compile a second copy of every package between node and llm.

// payTool lists the tool pay, with a schema, and a tool of the server files.
const payTool = `tools:
  - files.read_*
  - name: pay
    description: Pay an invoice.
    parameters: {type: object, properties: {amount: {type: number, multipleOf: 0.01}}, additionalProperties: false}
`

// fileServer stands for an MCP server.
type fileServer struct{ agent.Tool }

func (fileServer) ListTools(context.Context) ([]agent.ToolInfo, error) {
	return []agent.ToolInfo{{Name: "files.read_file", Description: "Read a file."}, {Name: "files.write_file"}}, nil
}

// loadLLM returns the agent pumps, whose model is at url.
func loadLLM(t *testing.T, url, settings string, o llm.Options) *llm.Agent {
	t.Helper()
	path := filepath.Join(t.TempDir(), "agent.md")
	text := "---\nmodel: m\nbase_url: " + url + "\n" + settings + "\n---\nYou look after pumps.\n"
	testkit.Must(t, os.WriteFile(path, []byte(text), 0o600))

	f, err := llm.Load(path)
	testkit.Must(t, err)
	a, err := llm.New("pumps", f, o)
	testkit.Must(t, err)
	return a
}

// llmNode is a running node with the agent pumps.
type llmNode struct {
	*node.Node
	t *testing.T
}

func startLLMNode(t *testing.T, settings string, model llmtest.Model, unattended ...string) llmNode {
	t.Helper()
	echo := agent.ToolFunc(func(_ context.Context, r agent.ToolRequest) (json.RawMessage, error) { return r.Args, nil })
	tools := agent.Tools{"pay": echo, "files.*": fileServer{echo}}
	a := loadLLM(t, llmtest.Start(t, model).URL, settings, llm.Options{Tools: tools})
	n, err := node.Open(t.Context(), filepath.Join(t.TempDir(), "node.db"),
		node.Options{Name: "n1", Agents: map[string]agent.Agent{"pumps": a}, Tools: tools,
			Unattended: unattended, Logger: slog.New(slog.DiscardHandler)})
	testkit.Must(t, err)
	var running sync.WaitGroup
	running.Go(func() {
		if err := n.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { running.Wait(); n.Close() })
	return llmNode{n, t}
}

func (h llmNode) say(run, text string) {
	h.t.Helper()
	if _, err := h.Send(context.Background(), node.Input{Agent: "pumps", Run: run, Data: []byte(`{"text":` + llmtest.Quote(text) + "}")}); err != nil {
		h.t.Fatal(err)
	}
}

// await waits until a run has the given status and number of turns.
func (h llmNode) await(run, status string, turns int64) (d query.RunDetail) {
	h.t.Helper()
	testkit.Eventually(h.t, fmt.Sprintf("run %s is %s after %d turns", run, status, turns), func() bool {
		d, _ = query.Show(context.Background(), h.Store(), "default", run)
		usage, _ := llm.UsageOf(d.State)
		return d.Status == status && usage.Turns == turns
	})
	return d
}

func (h llmNode) awaitExhaustedBudget(run string, turns int64) {
	h.t.Helper()
	if reason := h.await(run, "paused", turns).LastError; !strings.Contains(reason, "token budget exhausted") {
		h.t.Errorf("run %s is paused for the reason %q, want its token budget", run, reason)
	}
}

func TestDiskUseIsLinearOverAThousandTurns(t *testing.T) {
	t.Parallel()
	var turns atomic.Int64
	h := startLLMNode(t, payTool+"max_history: 12KiB", func(llmtest.Request) llmtest.Reply {
		var text string
		for len(text) < 400 {
			text += rand.Text() // does not compress much
		}
		if turns.Add(1)%10 == 0 {
			return llmtest.Text(text)
		}
		return llmtest.Calls("files_read_file", `{"path":"`+text+`"}`)
	})
	var sizes []int64
	each := int64(testsize.Full(100, 500)) // turns in each half
	for half := range int64(3) {
		if half > 0 {
			for range each / 10 {
				h.say("r", "go")
			}
			for want := each * (half - 1); want < each*half; want += 10 { // on a busy machine, a half outlasts one timeout
				testkit.Eventually(t, "the model takes more turns", func() bool { return turns.Load() > want })
			}
			testkit.Eventually(t, "the model has taken the turns of this half", func() bool { return turns.Load() == each*half })
			if d := h.await("r", "idle", each*half); len(d.State) > 14<<10 {
				t.Fatalf("the state has %d bytes", len(d.State))
			}
		}
		var size int64
		testkit.Must(t, h.Store().Get(context.Background(), "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size", nil, &size))
		sizes = append(sizes, size)
	}
	first, second := sizes[1]-sizes[0], sizes[2]-sizes[1]
	t.Logf("the database grew by %d bytes in the first %d turns, and by %d in the next", first, each, second)
	if second > first*3/2 || second > each*6000 {
		t.Error("the growth is not linear, or each turn stores much of the history again")
	}
}

func TestBudgetFollowsTheLineageThroughResumeAndRewind(t *testing.T) {
	t.Parallel()
	h := startLLMNode(t, payTool+"max_run_tokens: 300", llmtest.Script(llmtest.Calls("pay", "{}")))
	h.say("r", "go")
	h.awaitExhaustedBudget("r", 3)
	if _, err := admin.Resume(context.Background(), h.Store(), "default", "r", ""); err != nil {
		t.Fatal(err)
	}
	before := h.await("r", "paused", 6)
	if _, err := admin.Rewind(context.Background(), h.Store(), "default", "r", 2, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.Resume(context.Background(), h.Store(), "default", "r", ""); err != nil { // it has passed a call
		t.Fatal(err)
	}
	if after := h.await("r", "paused", 3); after.Branch == before.Branch {
		t.Error("the run was not rewound")
	}
}

func TestConversationThatBreaksTheServerDoesNotHoldOthers(t *testing.T) {
	t.Parallel()
	for failure, reply := range map[string]llmtest.Reply{"500": llmtest.Error(500, "boom"), "lost connection": {Drop: true}} {
		t.Run(failure, func(t *testing.T) {
			t.Parallel()
			h := startLLMNode(t, "", func(r llmtest.Request) llmtest.Reply {
				if strings.Contains(r.Body, "poison") {
					return reply
				}
				return llmtest.Text("ok")
			})
			h.say("bad", "poison")
			h.say("bad", "hello")
			h.say("good", "hello")
			h.await("good", "idle", 1)
			if d := h.await("bad", "idle", 1); d.Attempts+d.Dead > 0 {
				t.Errorf("%+v", d.RunInfo)
			}
		})
	}
}

func TestUnattendedAgentPausesOnlyAtItsTokenBudget(t *testing.T) {
	t.Parallel()
	loop := llmtest.Calls("pay", "{}")
	model := llmtest.Script(llmtest.Error(402, "no credit"), loop)
	h := startLLMNode(t, payTool+"max_turns: 2\nmax_run_tokens: 300", model, "pumps")
	h.say("r", "go")
	h.say("r", "again")
	h.awaitExhaustedBudget("r", 3)
}
