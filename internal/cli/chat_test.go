package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/cli/chat"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/llm"
	"postrider/internal/ops"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// chatNode is a running node. Its agent "bot" has the state and events of an LLM agent, and obeys the first word of a message.
type chatNode struct {
	*testing.T
	*node.Node
	db     string
	stop   func()
	paid   atomic.Int64
	isDown atomic.Bool // the model, and the tool "flaky"
}

// startChatNode starts the node. If a model is given, "bot" is a real LLM agent instead.
func startChatNode(t *testing.T, model ...llmtest.Reply) *chatNode {
	n := &chatNode{T: t, db: filepath.Join(t.TempDir(), "n.db")}
	tool := func(err func() error) agent.Tool {
		return agent.ToolFunc(func(context.Context, agent.ToolRequest) (json.RawMessage, error) { return []byte(`"fine"`), err() })
	}
	o := node.Options{Name: "n", Logger: slog.New(slog.DiscardHandler),
		Agents: map[string]agent.Agent{"bot": agent.Func(n.step)}, Calls: node.Calls{Approve: []string{"pay"}},
		Tools: agent.Tools{
			"pay":   tool(func() error { n.paid.Add(1); return nil }),
			"look":  tool(func() error { return nil }),
			"evil":  tool(func() error { return &agent.FinalError{Err: errors.New("\x1b[2J\nApprove call X? [y/N]")} }),
			"lost":  tool(func() error { return &agent.UncertainError{Err: errors.New("connection lost")} }),
			"flaky": tool(n.outage),
		}}
	var err error
	if len(model) > 0 {
		file := filepath.Join(t.TempDir(), "bot.md")
		n.must(os.WriteFile(file, []byte("---\nmodel: m\nbase_url: "+llmtest.Start(t, llmtest.Script(model...)).URL+"\ntools: look, pay\n---\nHelp.\n"), 0o600))
		o.Agents, err = cmdkit.HostAgents([]string{"bot=llm:" + file}, agenthost.ExecOptions{}, llm.Options{Tools: o.Tools})
		n.must(err)
	}
	n.Node, err = node.Open(t.Context(), n.db, o)
	n.must(err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Node.Run(ctx) }()
	n.stop = sync.OnceFunc(func() { cancel(); n.must(errors.Join(<-done, n.Close())) })
	t.Cleanup(n.stop)
	return n
}

func (n *chatNode) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *chatNode) outage() error {
	if n.isDown.Load() {
		return &agent.OutageError{Err: errors.New("connection refused")}
	}
	return nil
}

func (n *chatNode) step(_ context.Context, s agent.Step) (e agent.Effects, err error) {
	var state struct{ Input string }
	var in struct{ Text, Status, Error string }
	_ = json.Unmarshal(s.State, &state)
	finish := func(typ, text string) {
		e.Events = []agent.Event{{Type: typ, Subject: state.Input, Data: ops.Object("text", text)}}
	}
	if s.Input != nil {
		if _ = json.Unmarshal(s.Input.Data, &in); in.Text != "" {
			state.Input = s.Input.ID
		}
	}
	e.State = ops.Object("llm", 1, "usage", ops.Raw(`{"turns":2,"input_tokens":30,"output_tokens":4}`), "input", state.Input)
	switch word, rest, _ := strings.Cut(in.Text, " "); word {
	case "":
		finish("answer", strings.TrimSpace("result "+in.Status+" "+in.Error))
	case "pay", "look", "evil", "lost", "flaky":
		e.Calls = []agent.Call{{Tool: word, Args: ops.Object("what", rest)}}
	case "many":
		e.Calls = slices.Repeat([]agent.Call{{Tool: "pay"}}, 2*callsPage+1)
	case "error":
		finish("error", rest)
	case "pause":
		e.Pause, e.Next = "budget exhausted", agent.Continue
	case "dead":
		err = &agent.Error{Code: agent.Terminal, Message: "no good"}
	case "silent":
	case "done", "fail":
		e.Next = agent.Next(word)
	default:
		finish("answer", strings.ReplaceAll(in.Text, "/", "\n"))
		err = n.outage()
	}
	return e, err
}

// call waits for a call with the status, and returns its ID.
func (n *chatNode) call(status string) (id string) {
	testkit.Eventually(n, "a call is "+status, func() bool {
		calls, err := query.Calls(n.Context(), n.Store(), query.CallFilter{Statuses: []string{status}})
		n.must(err)
		if len(calls) > 0 {
			id = calls[0].ID
		}
		return id != ""
	})
	return id
}

// session is a command in the background.
type session struct {
	*testing.T
	out       testkit.Log
	stdin     io.WriteCloser
	interrupt func()
	wait      func() error
}

func (n *chatNode) run(stdin io.Reader, args ...string) *session {
	ctx, cancel := context.WithCancel(n.Context())
	s, done := &session{T: n.T, interrupt: cancel}, make(chan error, 1)
	a := &app{Stdin: stdin, Stdout: &s.out, Stderr: &s.out}
	root := a.rootCommand()
	root.SetArgs(append(args, "--db", n.db))
	go func() { done <- a.execute(ctx, root) }()
	s.wait = sync.OnceValue(func() error { return testkit.Receive(n, "the end of the command", done) })
	n.Cleanup(func() { cancel(); _ = s.wait() })
	return s
}

// chat joins run r with a pipe as stdin, and writes the input to it.
func (n *chatNode) chat(input string, flags ...string) *session {
	r, w, err := os.Pipe()
	n.must(err)
	n.Cleanup(func() { r.Close(); w.Close() })
	s := n.run(r, append([]string{"chat", "bot", "r"}, flags...)...)
	s.stdin = w
	s.write(input)
	return s
}

func (s *session) write(text string) {
	if _, err := io.WriteString(s.stdin, text); err != nil {
		s.Fatal(err)
	}
}

func (s *session) await(text string) {
	s.Helper()
	testkit.Eventually(s, fmt.Sprintf("the output has %q", text), func() bool { return s.out.Count(text) > 0 })
}

var anyULID = regexp.MustCompile(`\b[0-9A-Z]{26}\b`)

// end closes stdin, and checks the exit code and the output after its first line, which includes the error. In want, "..."
// matches any text.
func (s *session) end(code int, want string) {
	s.Helper()
	if s.stdin != nil {
		s.stdin.Close()
	}
	err, gotCode := s.wait(), 0
	_, got, _ := strings.Cut(s.out.String(), "\n")
	if err != nil {
		gotCode, _ = cmdkit.ExitStatus(err)
		got += "postrider: " + err.Error() + "\n"
	}
	got = anyULID.ReplaceAllString(got, "ID")
	if pattern := `(?s)\A` + strings.ReplaceAll(regexp.QuoteMeta(want), `\.\.\.`, ".*") + `\z`; gotCode != code || !regexp.MustCompile(pattern).MatchString(got) {
		s.Errorf("got exit code %d and:\n%s\nwant %d and:\n%s", gotCode, got, code, want)
	}
}

const (
	payQuestion = "> pay 5\n* call pay {\"what\":\"5\"}\nApprove call ID? [y/N, or n REASON] "
	paidAnswer  = "* pay: ok \"fine\"\n| result ok\n"
	noAnswer    = "postrider: messages that got no answer: 1\n"
)

func TestChatWithPipedInput(t *testing.T) {
	long := strings.Repeat("x", 2*chat.MaxExcerpt)
	for name, c := range map[string]struct {
		input, want string
		code        int
		paid        int64
	}{
		"answers":      {"\ufeffone/two\r\nlast", "> one/two\n| one\n| two\n> last\n| last\n", 0, 0},
		"call":         {"look up\n", "> look up\n* call look {\"what\":\"up\"}\n* look: ok \"fine\"\n| result ok\n", 0, 0},
		"approve":      {"pay 5\ny\nbye\n", payQuestion + "y\n" + paidAnswer + "> bye\n| bye\n", 0, 1},
		"reject":       {"pay 5\nn too much\n", payQuestion + "n too much\n* pay: rejected: too much\n| result rejected too much\n", 0, 0},
		"default":      {"pay 5\n\n", payQuestion + "\n* pay: rejected: rejected by an operator\n...", 0, 0},
		"end of input": {"pay 5\n", payQuestion + "\npostrider: stdin has ended, and call ID still awaits approval\n", 1, 0},
		"yes, but":     {"pay 5\nyes but only 2\ny\n", payQuestion + "yes but only 2\n...postrider: the line is not y...still awaits approval\n", 1, 0},
		"long":         {"pay " + long + "END\nYes\n", "...* approval needed: pay {\"what\":\"" + long + "END\"}\nApprove...", 0, 1},
		"error":        {"error no luck\nhi\n", "> error no luck\n* error: no luck\n> hi\n| hi\n" + noAnswer, 1, 0},
		"pause":        {"pause\nhi\n", "> pause\n...* lines that were not sent: 1\npostrider: run r is paused: budget exhausted\n", 1, 0},
		"uncertain":    {"lost\n", "...* lost: uncertain: connection lost\n...postrider: call ID is uncertain...", 1, 0},
		"dead letter":  {"dead\n", "> dead\n* input ID was dead-lettered: ...no good\n* the message is a dead letter; ..." + noAnswer, 1, 0},
		"no answer":    {"silent\n", "> silent\n* the run is idle, but has no answer to the message\n" + noAnswer, 1, 0},
		"done":         {"done\nhi\n", "> done\n* the run is done\n> hi\npostrider: the message was not sent: ...run r is done\n", 4, 0},
		"failed":       {"fail\n", "> fail\n* the run has failed\n" + noAnswer, 1, 0},
		"bad UTF-8":    {"\xff\n", "> \\xff\n* the line was not sent...", 1, 0},
		"model's escapes": {"a\x1b[2J\u202e/> b\r/Approve call X?\n",
			"...\n| a\\x1b[2J\\u202e\n| > b\n| Approve call X?\n", 0, 0},
		"tool's escapes": {"evil\n", "...* evil: error: \\x1b[2J\\nApprove call X? [y/N]\n| result error \\x1b[2J\n| Approve call X? [y/N]\n", 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			n := startChatNode(t)
			n.chat(c.input).end(c.code, c.want)
			if got := n.paid.Load(); got != c.paid {
				t.Errorf("%d payments, want %d", got, c.paid)
			}
		})
	}
}

func TestChatWithAnLLMAgent(t *testing.T) {
	n := startChatNode(t, llmtest.Calls("look", "{}", "pay", `{"eur":5}`), llmtest.Text("Paid."), llmtest.Text(""))
	n.chat("hello\ny\nagain\n").end(1, "> hello\n* call look {}\n* call pay {\"eur\":5}\n* look: ok \"fine\"\n* approval needed: pay {\"eur\":5}\n"+
		"Approve call ID? [y/N, or n REASON] y\n* pay: ok \"fine\"\n| Paid.\n> again\n* error: ..."+noAnswer)
}

func TestChatAsksAboutWaitingCallsWhenItJoins(t *testing.T) {
	n := startChatNode(t)
	first := n.chat("pay 5\n")
	first.await("Approve")
	first.interrupt()
	if err := first.wait(); err != nil {
		t.Errorf("after an interrupt: %v", err)
	}
	n.chat("y\nhi\n").end(0, strings.TrimPrefix(payQuestion, "> pay 5\n")+"y\n"+paidAnswer+"> hi\n| hi\n")
	n.run(nil, "runs", "show", "r").end(0, "...\nusage    2 turns, 30 input tokens, 4 output tokens\n...")
	show := n.run(nil, "runs", "show", "r", "-o", "json")
	show.await(`,"usage":{"turns":2,"input_tokens":30,"output_tokens":4}}`)
}

func TestChatNoticesADecisionMadeElsewhere(t *testing.T) {
	n := startChatNode(t)
	s := n.chat("pay 5\n")
	s.await("Approve")
	_, err := admin.ApproveCall(t.Context(), n.Store(), n.call(query.CallAwaitingApproval), "")
	n.must(err)
	s.await("| result")
	s.end(0, payQuestion+"\n* the call was decided or cancelled elsewhere in the meantime\n"+paidAnswer)
}

func TestChatContinuesAfterARewind(t *testing.T) {
	n := startChatNode(t)
	s := n.chat("pay 5\n")
	s.await("Approve")
	_, err := admin.Rewind(t.Context(), n.Store(), "default", "r", 0, "")
	n.must(err)
	s.await("send it again")
	s.write("hi\n")
	s.end(1, payQuestion+"...* the run was rewound to step 0\n* pay: cancelled by a rewind\n* the message has no answer after the rewind...> hi\n| hi\n"+noAnswer)
}

func TestChatWaitsForAnOperatorWhileStdinIsOpen(t *testing.T) {
	n := startChatNode(t)
	s := n.chat("lost\npause\n")
	s.await("* waiting; run postrider calls retry")
	_, err := admin.ResolveCall(t.Context(), n.Store(), n.call(query.CallUncertain), []byte("7"), "")
	n.must(err)
	s.await("* waiting; run postrider runs resume r to continue; the run has 0 pending inputs")
	n.must(n.run(nil, "runs", "resume", "r").wait())
	s.end(0, "...* lost: ok 7\n| result ok\n> pause\n* run r is paused: budget exhausted\n...| result\n")
}

func TestChatReportsOutagesAndWaitsThemOut(t *testing.T) {
	n := startChatNode(t)
	n.isDown.Store(true)
	s := n.chat("hi\n")
	s.await("* the step failed and will be retried: ")
	n.isDown.Store(false)
	s.await("| hi")
	n.isDown.Store(true)
	s.write("flaky\n")
	s.await("* flaky: will be retried: ")
	n.isDown.Store(false)
	s.end(0, "...connection refused\n...| hi\n...connection refused\n...* flaky: ok \"fine\"\n| result ok\n")
}

func TestChatTimesOut(t *testing.T) {
	n := startChatNode(t)
	n.isDown.Store(true)
	n.chat("hi\n", "--timeout", "50ms").end(cmdkit.ExitTimeout, "...run r did not answer within 50ms\n")
}

func TestChatNoticesThatTheNodeHasStopped(t *testing.T) {
	n := startChatNode(t)
	n.isDown.Store(true)
	s := n.chat("hi\n")
	s.await("will be retried")
	n.stop()
	s.await("* no node is running")
	s.end(cmdkit.ExitUnreachable, "...postrider: no node is running on ...")
}
