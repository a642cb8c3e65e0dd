package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/durable/durabletest"
)

const key = "sk-secret"

// reply is the reaction of the model's server to one request.
type reply func(*http.Request) (*http.Response, error)

func respond(status int, body string) reply {
	return func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
}

func say(text string) reply {
	return respond(200, fmt.Sprintf(`{"choices":[{"message":{"role":"assistant","content":%q,"refusal":null}}]}`, text))
}

func call(tool, arguments string) reply {
	return respond(200, fmt.Sprintf(`{"choices":[{"message":{"role":"assistant","content":null,"tool_calls":[`+
		`{"id":"call_1","type":"function","function":{"name":%q,"arguments":%q}}]}}]}`, tool, arguments))
}

func hang(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func disconnect(*http.Request) (*http.Response, error) { return nil, errors.New("reset by " + key) }

// server imitates the API without a socket, which virtual time would not allow. It gives its replies in order, and then
// repeats the last one.
type server struct {
	t       *testing.T
	replies []reply

	mu   sync.Mutex
	last []string // the content of each request's last message
}

func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	var request struct{ Messages []Message }
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		return nil, err
	}
	if r.URL.Path != "/v1/chat/completions" || r.Header.Get("Authorization") != "Bearer "+key {
		s.t.Errorf("a request for %s has the headers %v", r.URL, r.Header)
	}
	for i, m := range request.Messages {
		for _, c := range m.ToolCalls {
			if !json.Valid([]byte(c.Function.Arguments)) || request.Messages[i+1].ToolCallID != c.ID {
				s.t.Errorf("the call %v has broken JSON or no result", c)
			}
		}
	}

	s.mu.Lock()
	next := s.replies[min(len(s.last), len(s.replies)-1)]
	s.last = append(s.last, request.Messages[len(request.Messages)-1].Content)
	s.mu.Unlock()
	return next(r)
}

func (s *server) seen() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.last)
}

// ask starts the run "q" with a question, and then calls f.
func ask(t *testing.T, replies []reply, f func(*testing.T, *durabletest.Node, *server)) {
	s := &server{t: t, replies: replies}
	client.Transport = s
	t.Setenv("MODEL_KEY", key)

	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		n.Send("assistant", "q", "start", "Is p3 too hot?")
		f(t, n, s)
	})
}

func TestPumpStopsOnlyAfterApproval(t *testing.T) {
	replies := []reply{call("read_temperature", `{"name":"p3"}`), call("stop_pump", `{"name":"p3"}`), say("Stopped.")}
	ask(t, replies, func(t *testing.T, n *durabletest.Node, s *server) {
		n.Deploy(app) // a restart repeats no request
		if calls := n.Calls(); !slices.Equal(calls, []string{"read_temperature"}) {
			t.Errorf("before the approval, the calls are %v", calls)
		}

		n.Approve("stop_pump")
		if result := n.Show("q").Result; result != `"Stopped."` {
			t.Errorf("the result is %s", result)
		}
		if seen := s.seen(); !slices.Equal(seen, []string{"Is p3 too hot?", "96", `"stopped"`}) {
			t.Errorf("the model has seen %q", seen)
		}
	})
}

func TestModelLearnsWhyACallHasFailed(t *testing.T) {
	for name, c := range map[string]struct {
		call         reply
		reject, want string
	}{
		"unknown tool": {call: call("open_valve", `{}`), want: "no such tool"},
		"unknown pump": {call: call("read_temperature", `{"name":"p9"}`), want: `no pump "p9"`},
		"broken JSON":  {call: call("stop_pump", `{"name":`), want: "not a JSON object"},
		"no name":      {call: call("stop_pump", `{}`), want: "the field name is missing"},
		"wrong type":   {call: call("stop_pump", `{"name":3}`), want: "must be of the type string"},
		"rejected":     {call: call("stop_pump", `{"name":"p3"}`), reject: "we need it", want: "we need it"},
		"undecided":    {call: call("stop_pump", `{"name":"p3"}`), want: "nobody has approved"},
	} {
		t.Run(name, func(t *testing.T) {
			ask(t, []reply{c.call, say("Sorry.")}, func(t *testing.T, n *durabletest.Node, s *server) {
				if c.reject != "" {
					n.Reject("stop_pump", c.reject)
				}
				n.Advance(2 * time.Hour)

				if seen := s.seen(); len(seen) != 2 || !strings.Contains(seen[1], c.want) {
					t.Errorf("the model has seen %q", seen)
				}
				if slices.Contains(n.Calls(), "stop_pump") {
					t.Error("the pump was stopped")
				}
			})
		})
	}
}

func TestTemporaryErrorsAreRetried(t *testing.T) {
	replies := []reply{
		hang, disconnect, respond(429, `{"error":{"message":"slow down"}}`), respond(502, "<html>"),
		respond(200, `{"choi`), respond(200, `{"choices":[]}`), say(""), say("Yes."),
	}
	ask(t, replies, func(t *testing.T, n *durabletest.Node, _ *server) {
		n.Advance(time.Hour)
		if run := n.Show("q"); run.Result != `"Yes."` {
			t.Errorf("the run is %s: %s", run.Status, run.Error)
		}
	})
}

func TestRunFailsWithoutPublishingTheKey(t *testing.T) {
	for name, c := range map[string]struct {
		reply    reply
		requests int
	}{
		"wrong key":     {respond(401, `{"error":{"message":"incorrect API key: `+key+`"}}`), 1},
		"long outage":   {disconnect, 1 + retries},
		"endless calls": {call("read_temperature", `{"name":"p1"}`), maxTurns},
	} {
		t.Run(name, func(t *testing.T) {
			ask(t, []reply{c.reply}, func(t *testing.T, n *durabletest.Node, s *server) {
				n.Advance(time.Hour)

				if failed := n.EventData("workflow.failed"); len(failed) != 1 || strings.Contains(failed[0], key) {
					t.Errorf("the failures are %q", failed)
				}
				if requests := len(s.seen()); requests != c.requests {
					t.Errorf("the server has got %d requests, want %d", requests, c.requests)
				}
			})
		})
	}
}
