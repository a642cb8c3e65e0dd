//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"postrider/agent"
)

// callTools names the tools of a callService: the policy, then the transport.
var callTools = []string{"once-exec", "once-http", "idem-exec", "idem-http", "gated-exec", "gated-http"}

// callArgs are the arguments of a call, and its result. N is unique, and ascends within a run.
type callArgs struct {
	Run string `json:"run"`
	N   int    `json:"n"`
}

type wantedCall struct {
	ID   string   `json:"id"`
	Tool string   `json:"tool"`
	Args callArgs `json:"args"`

	Parallel  bool   `json:"parallel,omitempty"`
	ExpiresIn string `json:"expires_in,omitempty"`
}

// arrival is an entry in the tools' log.
type arrival struct {
	callArgs
	tool, key string
	acted     bool
	approved  bool // an operator had approved the key before
}

// The points at which a callService can hold a request.
const (
	atStep   = "step"
	atArrive = "arrive"
	atActed  = "acted"
	atResult = "result"
)

// hold blocks the request that reaches a point for call n, until the node is dead.
type hold struct {
	point             string
	n                 int
	reached, released chan struct{}
}

// callService is an HTTP agent and the service behind its tools. The agent requests or cancels the calls that an input
// lists, and keeps every result in its state. The service logs each request independently of the node.
type callService struct {
	t   *testing.T
	url string

	mu       sync.Mutex
	process  int // number of the node's process; a late request of a killed one is logged, but has no effect
	hold     *hold
	log      []arrival
	approved map[string]bool
}

func newCallService(t *testing.T) *callService {
	s := &callService{t: t, approved: map[string]bool{}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /agent", s.step)
	mux.HandleFunc("POST /{process}/{tool}", s.perform)
	server := httptest.NewServer(mux)
	t.Cleanup(func() { s.nodeDied(); server.Close() })
	s.url = server.URL
	return s
}

// serveArgs returns the command line of the node's next process. In every second one, the agent is pure.
func (s *callService) serveArgs(db string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	args := []string{"serve", "--no-relay", "--node", "n", "--db", db, "--agent", "a=" + s.url + "/agent", "--max-attempts", "1000", "--idempotent", "idem-*", "--approve", "gated-*"}
	if s.process%2 == 1 {
		args = append(args, "--pure", "a")
	}
	for _, tool := range callTools {
		url := fmt.Sprintf("%s/%d/%s", s.url, s.process, tool)
		spec := "http:" + url
		if strings.HasSuffix(tool, "-exec") {
			spec = `exec:curl -qsSf --noproxy '*' -H "Idempotency-Key: $POSTRIDER_IDEMPOTENCY_KEY" --data-binary @- ` + url
		}
		args = append(args, "--tool", tool+"="+spec)
	}
	return args
}

// holdAt returns a channel that is closed when a request is held at the point.
func (s *callService) holdAt(point string, n int) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hold = &hold{point, n, make(chan struct{}), make(chan struct{})}
	return s.hold.reached
}

func (s *callService) pass(point string, n int) {
	s.mu.Lock()
	h := s.hold
	held := h != nil && h.point == point && h.n == n
	if held {
		h.point = ""
	}
	s.mu.Unlock()
	if held {
		close(h.reached)
		<-h.released
	}
}

// nodeDied ends the effects of the current process, so that an operator can rely on the log.
func (s *callService) nodeDied() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.process++; s.hold != nil {
		close(s.hold.released)
	}
	s.hold = nil
}

func (s *callService) step(w http.ResponseWriter, r *http.Request) {
	var step struct {
		ID    string
		State []agent.CallResult
		Input struct {
			Type string
			Data json.RawMessage
		}
	}
	if json.NewDecoder(r.Body).Decode(&step) != nil {
		return // the node was killed while it wrote the request
	}
	var calls []wantedCall
	var cancel []string
	var err error
	if step.Input.Type == agent.TypeCallResult {
		var result agent.CallResult
		err = json.Unmarshal(step.Input.Data, &result)
		step.State = append(step.State, result)
		n, _ := strconv.Atoi(result.ID)
		s.pass(atResult, n)
	} else if step.Input.Type == "cancel" {
		err = json.Unmarshal(step.Input.Data, &cancel)
	} else if err = json.Unmarshal(step.Input.Data, &calls); err == nil {
		s.pass(atStep, calls[0].Args.N)
	}
	if err != nil {
		s.t.Errorf("input %s: %v", step.Input.Data, err)
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"id": step.ID, "state": step.State, "calls": calls, "cancel_calls": cancel})
}

func (s *callService) perform(w http.ResponseWriter, r *http.Request) {
	a := arrival{tool: r.PathValue("tool"), key: r.Header.Get("Idempotency-Key")}
	if json.NewDecoder(r.Body).Decode(&a.callArgs) != nil {
		return // the node was killed while it wrote the arguments
	}
	s.mu.Lock()
	a.approved = s.approved[a.key]
	s.log = append(s.log, a)
	entry, current := len(s.log)-1, r.PathValue("process") == strconv.Itoa(s.process)
	s.mu.Unlock()
	if !current {
		return
	}
	s.pass(atArrive, a.N)
	s.mu.Lock()
	s.log[entry].acted = r.PathValue("process") == strconv.Itoa(s.process)
	s.mu.Unlock()
	s.pass(atActed, a.N)
	_ = json.NewEncoder(w).Encode(a.callArgs)
}

// noteApproval must precede the approval itself.
func (s *callService) noteApproval(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.approved[key] = true
}

// count returns how often call n has arrived, and how often it has had its effect.
func (s *callService) count(n int) (arrived, acted int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.log {
		if a.N == n {
			if arrived++; a.acted {
				acted++
			}
		}
	}
	return arrived, acted
}
