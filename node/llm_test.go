package llm_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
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

// host is a running node with the agent pumps.
type host struct {
	*node.Node
	t *testing.T
}

func startNode(t *testing.T, settings string, model llmtest.Model, unattended ...string) host {
	t.Helper()
	tools := llm.FixtureTools()
	a := llm.FixtureAgent(t, llmtest.Start(t, model).URL, settings, llm.Options{Tools: tools})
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
	return host{n, t}
}

func (h host) say(run, text string) {
	h.t.Helper()
	if _, err := h.Send(context.Background(), node.Input{Agent: "pumps", Run: run, Data: []byte(`{"text":` + llmtest.Quote(text) + "}")}); err != nil {
		h.t.Fatal(err)
	}
}

// await waits until a run has the given status and number of turns.
func (h host) await(run, status string, turns int64) (d query.RunDetail) {
	h.t.Helper()
	testkit.Eventually(h.t, fmt.Sprintf("run %s is %s after %d turns", run, status, turns), func() bool {
		d, _ = query.Show(context.Background(), h.Store(), "default", run)
		usage, _ := llm.UsageOf(d.State)
		return d.Status == status && usage.Turns == turns
	})
	return d
}

func TestDiskUseIsLinearOverAThousandTurns(t *testing.T) {
	t.Parallel()
	var turns atomic.Int64
	h := startNode(t, llm.PayTool+"max_history: 12KiB", func(llmtest.Request) llmtest.Reply {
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
	h := startNode(t, llm.PayTool+"max_run_tokens: 300", llmtest.Script(llmtest.Calls("pay", "{}")))
	h.say("r", "go")
	llm.Contains(t, "the reason", h.await("r", "paused", 3).LastError, "token budget exhausted")
	if _, err := admin.Resume(context.Background(), h.Store(), "default", "r", ""); err != nil {
		t.Fatal(err)
	}
	before := h.await("r", "paused", 6)
	if _, err := admin.Rewind(context.Background(), h.Store(), "default", "r", 2, ""); err != nil {
		t.Fatal(err)
	}
	if after := h.await("r", "paused", 3); after.Branch == before.Branch {
		t.Error("the run was not rewound")
	}
}

func TestConversationThatBreaksTheServerDoesNotHoldOthers(t *testing.T) {
	t.Parallel()
	for _, failure := range []string{"500", "lost connection"} {
		t.Run(failure, func(t *testing.T) {
			t.Parallel()
			h := startNode(t, "", func(r llmtest.Request) llmtest.Reply {
				if strings.Contains(r.Body, "poison") {
					return llm.ServerErrors[failure]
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
	h := startNode(t, llm.PayTool+"max_turns: 2\nmax_run_tokens: 300", model, "pumps")
	h.say("r", "go")
	h.say("r", "again")
	llm.Contains(t, "the reason", h.await("r", "paused", 3).LastError, "token budget exhausted")
}
