package llm

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"postrider/agent"
	"postrider/internal/delta"
	"postrider/internal/record"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

func TestMain(m *testing.M) {
	if err := flag.Set("rapid.checks", strconv.Itoa(testsize.Full(20, 100))); err != nil { // the command line overrides it
		panic(err)
	}
	leaktest.Main(m)
}

// payTool lists the tool pay, with a schema, and the tools of the server files.
const payTool = `tools:
  - files.read_*
  - name: pay
    description: Pay an invoice.
    parameters: {type: object, properties: {amount: {type: number, multipleOf: 0.01}}, additionalProperties: false}
`

// toolServer stands for an MCP server.
type toolServer struct {
	agent.Tool
	infos []agent.ToolInfo
	err   error
}

func (s *toolServer) ListTools(context.Context) ([]agent.ToolInfo, error) { return s.infos, s.err }

func testTools(infos ...agent.ToolInfo) agent.Tools {
	if infos == nil {
		infos = []agent.ToolInfo{{Name: "files.read_file", Description: "Read a file."}, {Name: "files.write_file"}}
	}
	echo := agent.ToolFunc(func(_ context.Context, r agent.ToolRequest) (json.RawMessage, error) { return r.Args, nil })
	return agent.Tools{"pay": echo, "unlisted": echo, "files.*": &toolServer{Tool: echo, infos: infos}}
}

type testingT interface {
	llmtest.T
	testkit.T
}

// chat plays the executor for one run. It fails the test for effects that the executor would refuse.
type chat struct {
	t      testingT
	agent  *Agent
	server *llmtest.Server
	log    testkit.Log

	state    []byte
	steps    int64
	inputs   int
	events   []agent.Event
	calls    []agent.Call // without a result
	messages []agent.Message
	commands []agent.Command
	paused   string
	outages  int
	last     agent.Effects // of the last step
}

func newChat(t testingT, settings string, model llmtest.Model) *chat {
	return newChatWith(t, settings, testTools(), model)
}

func newChatWith(t testingT, settings string, tools agent.Tools, model llmtest.Model) *chat {
	t.Helper()
	c := &chat{t: t, server: llmtest.Start(t, model), state: []byte("null")}
	c.agent = newAgent(t, c.server.URL, settings, Options{Tools: tools, Logger: c.log.Logger()})
	return c
}

func newAgent(t testingT, url, settings string, o Options) *Agent {
	t.Helper()
	f, err := parseFile("agent.md", []byte("---\nmodel: m\nbase_url: "+url+"\n"+settings+"\n---\nYou look after pumps.\n"))
	testkit.Must(t, err)
	a, err := New("pumps", f, o)
	testkit.Must(t, err)
	a.wait = func(context.Context, time.Duration) bool { return true }
	return a
}

// say sends a text and returns the ID of its input.
func (c *chat) say(text string) string {
	c.t.Helper()
	return c.send(string(encode(object{"text": text})))
}

func (c *chat) send(data string) string {
	c.t.Helper()
	c.inputs++
	id := fmt.Sprint("in-", c.inputs)
	c.run(&agent.Input{ID: id, Type: "message", Data: []byte(data)})
	return id
}

// finishCall delivers the result of the i-th unfinished call.
func (c *chat) finishCall(i int, status agent.CallStatus, result string) {
	c.t.Helper()
	if i >= len(c.calls) {
		c.t.Fatalf("there is no call %d; events: %s, pause: %q", i, c.outcomes(), c.paused)
	}
	r := agent.CallResult{ID: c.calls[i].ID, Tool: c.calls[i].Tool, Status: status, Error: result}
	data := encode(r)
	if status == agent.CallOK { // as in the executor, the result may nest deeper than encoding/json can write
		r.Error = ""
		data = bytes.Replace(encode(r), []byte(`"result":null`), []byte(`"result":`+result), 1)
	}
	c.calls = append(c.calls[:i:i], c.calls[i+1:]...)
	c.run(&agent.Input{ID: "result", Type: agent.TypeCallResult, Data: data})
}

func (c *chat) resume() {
	c.t.Helper()
	c.paused = ""
	c.run(nil)
}

// run takes steps until the run waits or pauses. It retries outages at once, but not for ever.
func (c *chat) run(in *agent.Input) {
	c.t.Helper()
	for failures := 0; ; {
		cancelled := in != nil && in.Source == "cancel"
		e, err := c.agent.Step(context.Background(),
			agent.Step{Run: "r", Number: c.steps + 1, State: c.state, Input: in, Cancelled: cancelled})
		if _, isOutage := errors.AsType[*agent.OutageError](err); isOutage && failures < 200 {
			failures, c.outages = failures+1, c.outages+1
			continue
		}
		if err = errors.Join(err, checkEffects(e)); err != nil {
			c.t.Fatalf("step: %v", err)
		}
		c.steps++
		c.state, c.paused, c.last = e.State, e.Pause, e
		c.events, c.calls, c.messages = append(c.events, e.Events...), append(c.calls, e.Calls...), append(c.messages, e.Messages...)
		c.commands = append(c.commands, e.Commands...)
		if e.Pause != "" && e.Next != agent.Continue {
			c.t.Fatalf("the run pauses with %q, and would not continue after a resume", e.Pause)
		}
		if e.Pause != "" || e.Next != agent.Continue {
			return
		}
		in, failures = nil, 0
	}
}

func checkEffects(e agent.Effects) error {
	checkJSON := func(b []byte, limit int) error {
		if len(b) > limit || !utf8.Valid(b) || !json.Valid(b) {
			return fmt.Errorf("invalid or oversized JSON of %d bytes: %.200s", len(b), b)
		}
		return nil
	}
	errs := []error{checkJSON(e.State, delta.MaxSize), record.CheckText(e.Pause)}
	for _, event := range e.Events {
		errs = append(errs, checkJSON(event.Data, 256<<10))
	}
	ids := map[string]bool{}
	for _, call := range e.Calls {
		if errs = append(errs, checkJSON(call.Args, 256<<10)); ids[call.ID] || !isName(call.ID) || !isName(call.Tool) {
			errs = append(errs, fmt.Errorf("invalid call %q of %q", call.ID, call.Tool))
		}
		ids[call.ID] = true
	}
	for _, m := range e.Messages {
		errs = append(errs, record.Topics{}.CheckTopic(m.Topic))
	}
	if len(e.Pause) > 1024 || len(e.Calls)+len(e.Messages)+len(e.Events)+len(e.Commands) > 1000 {
		errs = append(errs, errors.New("the pause is too long, or there are too many effects"))
	}
	return errors.Join(errs...)
}

// describeCalls lists the ID, tool and arguments of each call.
func describeCalls(calls []agent.Call) string {
	var list []string
	for _, c := range calls {
		list = append(list, fmt.Sprintf("{%s %s %s}", c.ID, c.Tool, c.Args))
	}
	return fmt.Sprint(list)
}

// outcomes lists the events, one per line, as "SUBJECT TYPE: TEXT".
func (c *chat) outcomes() string {
	var lines []string
	for _, e := range c.events {
		v, _ := decode(e.Data)
		lines = append(lines, fmt.Sprintf("%s %s: %s", e.Subject, e.Type, asObject(v).text("text")))
	}
	return strings.Join(lines, "\n")
}

// expect checks that the events so far start with the given lines of outcomes, and forgets them.
func (c *chat) expect(prefixes ...string) {
	c.t.Helper()
	got := strings.Split(c.outcomes(), "\n")
	for i, prefix := range prefixes {
		if len(c.events) != len(prefixes) || !strings.HasPrefix(got[i], prefix) {
			c.t.Fatalf("events:\n%.2000s\nwant: %q\npause: %q, calls: %d", c.outcomes(), prefixes, c.paused, len(c.calls))
		}
	}
	if len(prefixes) == 0 && len(c.events) > 0 {
		c.t.Fatalf("unexpected events:\n%.2000s", c.outcomes())
	}
	c.events = nil
}

func (c *chat) lastRequest() llmtest.Request {
	all := c.server.Requests()
	return all[len(all)-1]
}

func contains(t testingT, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s is %.2000q, want it to contain %q", what, got, want)
	}
}

// callThenAnswer is a model that replies to the user message "go" with first, and to anything else with "done".
func callThenAnswer(first llmtest.Reply) llmtest.Model {
	return func(r llmtest.Request) llmtest.Reply {
		if last := r.Last(); last.Role == "user" && last.Content == "go" {
			return first
		}
		return llmtest.Text("done")
	}
}

// withCalls returns a reply whose tool_calls member is the given JSON.
func withCalls(calls string) llmtest.Reply {
	return llmtest.Assistant(`{"role":"assistant","tool_calls":`+calls+`}`, "tool_calls")
}

// withArguments returns a reply that calls pay, with the given JSON as the arguments member.
func withArguments(args string) llmtest.Reply {
	return withCalls(`[{"id":"c","type":"function","function":{"name":"pay","arguments":` + args + `}}]`)
}
