//go:build sdk

package sdktest

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/testkit"
)

// The binary must do what both Sims do. testdata/sdk/README.md describes the scenarios.
func TestScenariosOnTheBinary(t *testing.T) {
	t.Parallel()
	currentStack().testScenarios(t, simulate(t))
}

// testScenarios checks the expectations of each scenario, and compares its outcome with that of each simulation.
func (s stack) testScenarios(t *testing.T, simulations map[string]outcomes) {
	text, err := os.ReadFile(filepath.Join(s.apps, "scenarios.json"))
	must(t, err)
	var scenarios map[string][]map[string]json.RawMessage
	must(t, json.Unmarshal(text, &scenarios))

	for _, name := range slices.Sorted(maps.Keys(scenarios)) {
		t.Run(name, func(t *testing.T) {
			s.inBothLanguages(t, func(_ *testing.T, p *project) {
				s := startScenario(p, scenarios[name][0]["app"])
				for i, step := range scenarios[name] {
					s.take(i+1, step)
				}
				if simulations == nil {
					return
				}

				actual := s.outcome()
				for language, simulated := range simulations {
					s.compare(language, actual, simulated[name])
				}
			})
		})
	}
}

type scenario struct {
	*node
	where  string // the step and its key, for errors
	logged int    // the lines of the log that have been checked
}

func startScenario(p *project, choice json.RawMessage) *scenario {
	if choice == nil {
		return &scenario{node: p.dev("shop", "--agent-procs", "1")}
	}

	var app [2]any
	must(p.t, decode(choice, &app))
	p.write("version", fmt.Sprint(app[1]))
	// Retries of a refused reply would only take time.
	return &scenario{node: p.dev(fmt.Sprint(app[0]), "--agent-procs", "1", "--max-attempts", "1")}
}

// take performs a step's action, and checks its expectations once the node has done all that follows from it.
func (s *scenario) take(number int, step map[string]json.RawMessage) {
	var expectations []string
	for key, value := range step {
		if !s.act(key, value) {
			expectations = append(expectations, key)
		}
	}

	s.settle()
	for _, key := range expectations {
		s.where = fmt.Sprintf("step %d, %s", number, key)
		s.check(key, step[key])
	}

	s.where = fmt.Sprintf("step %d, the console", number)
	s.checkWorkflowPages()
}

func as[T any](s *scenario, text json.RawMessage) (value T) {
	s.t.Helper()
	must(s.t, decode(text, &value))
	return value
}

// act returns false if the key is not an action.
func (s *scenario) act(key string, value json.RawMessage) bool {
	args := []json.RawMessage{value}
	if value[0] == '[' {
		args = as[[]json.RawMessage](s, value)
	}
	text := func(i int) string { return as[string](s, args[i]) }
	decide := func(status, decision string, body object) {
		s.post("/calls/"+s.onlyCall(text(0), status).ID+"/"+decision, body)
	}

	switch key {
	case "send":
		s.deliver(text(0), text(1), text(2), args[3])
	case "publish":
		for i := 1; i < len(args); i++ {
			if args[i][0] == '"' {
				args[i] = []byte(text(i))
			}
		}
		s.publish(text(0), args[1:]...)
	case "bytes":
		payload, err := hex.DecodeString(text(1))
		must(s.t, err)
		s.publish(text(0), payload)
	case "form":
		s.postForm(runPath(text(0), text(1))+"/inputs?type="+text(2), as[map[string]string](s, args[3]))
	case "until_done":
		isDone := func(r run) bool { return r.Run == record.RunName(text(0)) && r.Status == "done" }
		testkit.Eventually(s.t, text(0)+" is done", func() bool { return slices.ContainsFunc(s.runs(), isDone) })
	case "app": // startScenario has read it
	case "advance": // settle waits for every short timer
	case "approve":
		decide("awaiting_approval", "approve", nil)
	case "reject":
		decide("awaiting_approval", "reject", object{"reason": args[1]})
	case "resolve":
		decide("uncertain", "resolve", object{"result": args[1]})
	case "fail":
		decide("uncertain", "resolve", object{"error": args[1]})
	case "retry":
		decide("uncertain", "retry", nil)
	case "cancel":
		s.post(s.run(text(0)).path()+"/cancel", object{"reason": args[1]})
	case "resume":
		s.post(s.run(text(0)).path()+"/resume", nil)
	case "deploy":
		s.deploy(as[int](s, value))
	default:
		return false
	}
	return true
}

// deliver sends an input over HTTP. That refuses one for an ended run, which then comes over MQTT, where it is stored.
func (s *scenario) deliver(agent, name, typ string, data json.RawMessage) {
	code, response := s.request(runPath(agent, name)+"/inputs?type="+typ, data)
	if code == http.StatusAccepted {
		return
	}
	wantText(s.t, "the refusal", string(response), "accepts no input")

	event, err := json.Marshal(object{
		"specversion": "1.0", "id": rand.Text(), "source": "/test", "type": typ, "toagent": agent, "torun": name, "data": data,
	})
	must(s.t, err)
	s.publish("postrider/v1/default/nodes/"+s.name+"/inbox/test", event)
}

func (s *scenario) postForm(path string, fields map[string]string) {
	form := url.Values{}
	for name, value := range fields {
		form.Set(name, value)
	}

	code, _, err := testkit.Fetch(s.t.Context(), "http://"+s.addr+"/v1"+path, form.Encode(),
		"Authorization: Bearer "+adminToken, "Content-Type: application/x-www-form-urlencoded")
	must(s.t, err)
	s.equal(code, http.StatusAccepted)
}

// publish sends a device's messages, and waits until one has become a step or a dead letter.
func (s *scenario) publish(topic string, payloads ...json.RawMessage) {
	handled := func() (n int) {
		for _, r := range s.runs() {
			n += r.Step
		}
		return n + len(s.deadLetters())
	}
	before := handled()
	s.publishUntil(func() bool { return handled() > before }, topic, payloads...)
}

func (s *scenario) publishUntil(handled func() bool, topic string, payloads ...json.RawMessage) {
	device, err := mqtt.Dial(s.t.Context(), mqtt.Options{Broker: s.broker, ClientID: "device", ConnectTimeout: testkit.Timeout})
	must(s.t, err)
	defer device.Close()
	for _, payload := range payloads {
		device.Publish(topic, false, payload)
	}
	testkit.Eventually(s.t, "the message on "+topic+" is handled", handled)
}

func (s *scenario) check(key string, want json.RawMessage) {
	switch key {
	case "log":
		s.checkLog(as[[]json.RawMessage](s, want))
	case "events":
		for name, events := range as[object](s, want) {
			got, _ := s.effects(s.run(name))
			s.equal(got, events)
		}
	case "messages":
		got := []any{}
		for _, r := range s.runs() {
			_, messages := s.effects(r)
			got = append(got, messages...)
		}
		s.equal(got, as[any](s, want))
	case "status":
		for name, status := range as[object](s, want) {
			s.equal(s.run(name).Status, status)
		}
	case "state":
		for name, fields := range as[map[string]object](s, want) {
			state := s.state(name)
			for field, value := range fields {
				s.equal(state[field], value)
			}
		}
	case "error":
		for name, part := range as[map[string]string](s, want) {
			wantText(s.t, s.where, s.run(name).LastError, part)
		}
	case "dead":
		parts, letters := as[[]string](s, want), s.deadLetters()
		s.equal(len(letters), len(parts))
		for i, letter := range letters {
			wantText(s.t, s.where, letter.Reason, parts[i])
		}
	case "approvals":
		s.equal(s.toolsOf("awaiting_approval"), as[[]string](s, want))
	case "uncertain":
		s.equal(s.toolsOf("uncertain"), as[[]string](s, want))
	default:
		s.t.Fatalf("%s: unknown key", s.where)
	}
}

func (s *scenario) equal(got, want any) {
	s.t.Helper()
	if !sameJSON(got, want) {
		s.t.Fatalf("%s: got %v, want %v", s.where, got, want)
	}
}

func (s *scenario) checkLog(items []json.RawMessage) {
	got, want := s.log()[s.logged:], []string{}
	s.logged += len(got)

	for _, item := range items {
		if item[0] != '[' {
			want = append(want, as[string](s, item))
			continue
		}

		start := len(want)
		want = append(want, slices.Sorted(slices.Values(as[[]string](s, item)))...)
		if len(got) >= len(want) {
			slices.Sort(got[start:len(want)])
		}
	}
	s.equal(got, want)
}

// effects returns the app's events and messages that a run has committed, in the notation of the scenarios.
func (s *scenario) effects(r run) (events, messages []any) {
	type effect struct {
		Type, Topic string
		Data        any
		Text        []byte `json:"data_base64"`
	}

	events = []any{}
	for number := 1; number <= r.Step; number++ {
		step := fetch[struct{ Events, Messages []effect }](s.node, fmt.Sprint(r.path(), "/steps/", number), nil)
		for _, event := range step.Events {
			if !strings.HasPrefix(event.Type, "postrider.") {
				events = append(events, []any{event.Type, event.Data})
			}
		}
		for _, message := range step.Messages {
			if message.Text != nil {
				message.Data = string(message.Text)
			}
			messages = append(messages, []any{message.Topic, message.Data})
		}
	}
	return events, messages
}

func (s *scenario) toolsOf(status string) []string {
	tools := []string{}
	for _, c := range s.calls(status) {
		tools = append(tools, c.Tool)
	}
	return tools
}
