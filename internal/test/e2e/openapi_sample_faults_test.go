//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const (
	apiAdminToken = "admin-token-for-tests"
	apiInputToken = "input-token-for-tests"
	apiRuns       = "/v1/tenants/default/agents/a/runs/"
)

// apiServer is a node or a fold with an admin token.
type apiServer struct {
	*process
	t    *testing.T
	addr string
	log  testkit.Log
}

// example has the values of an operation's path parameters by name, and its body under the key "body".
type example = map[string]any

// apiSample is a node and a fold with something in every list, and an object for every action.
type apiSample struct {
	t           *testing.T
	dir, broker string
	node, fold  *apiServer
	examples    map[string]example // by operation ID; "*" has the defaults
}

func startAPISample(t *testing.T) *apiSample {
	s := &apiSample{t: t, dir: t.TempDir()}
	_, s.broker = mosquitto(t)
	s.examples = map[string]example{
		"*":          {"tenant": "default", "agent": "a", "run": "Спальня", "step": 1, "id": "first", "node": "n1"},
		"sendInput":  {"run": "open"},
		"retireNode": {"node": "gone"},
		"forgetFold": {"fold": "central"},
	}
	s.fold = s.start("fold", "fold", "--name", "central")

	gone := s.startNode("gone")
	gone.send("elsewhere", "message")
	awaitShipped(t, s.db("gone"))
	gone.stop(syscall.SIGTERM)
	testkit.Eventually(t, "the fold knows that the node is offline", func() bool {
		return s.fold.awaitItem("/v1/fold/nodes")["status"] == "offline"
	})

	s.addDeadRecords()
	s.node = s.startNode("n1")
	s.addHistory()
	s.addRuns()
	s.addCalls()

	s.awaitVerified()
	s.node.awaitItem("/v1/outbox/folds")
	return s
}

func (s *apiSample) db(name string) string { return filepath.Join(s.dir, name+".db") }

func (s *apiSample) tokenFile(token string) string {
	path := filepath.Join(s.dir, token)
	if err := os.WriteFile(path, []byte(token), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

func (s *apiSample) start(name string, args ...string) *apiServer {
	server := &apiServer{t: s.t, addr: mqtttest.Port(s.t)}
	cmd := exec.Command(binary(s.t), append(args, "--db", s.db(name), "--broker", s.broker, "--listen", server.addr,
		"--admin-token-file", s.tokenFile(apiAdminToken))...)
	cmd.Stderr = &server.log
	server.process = spawnCmd(s.t, cmd)

	server.awaitHealthy()
	return server
}

func (s *apiSample) startNode(name string, flags ...string) *apiServer {
	agent := filepath.Join(repositoryRoot(s.t), "testdata/openapi/sample_agent.py")
	return s.start(name, append([]string{
		"serve", "--node", name, "--token-file", s.tokenFile(apiInputToken), "--max-attempts", "1",
		"--agent", fmt.Sprintf("a=exec:python3 '%s'", agent), "--agent-procs", "1", "--agent", "counter=go:counter",
		"--tool", "pay=exec:cat", "--approve", "pay", "--tool", "crash=exec:kill -KILL $$",
		"--subscribe", "sensors/+=counter/{1}", "--schedule", "@every 24h=counter/daily",
	}, flags...)...)
}

// addDeadRecords runs the node with a device broker that disconnects on oversized messages.
func (s *apiSample) addDeadRecords() {
	_, strict := mosquitto(s.t, "max_packet_size 20000")
	node := s.startNode("n1", "--device-broker", strict)

	// A record takes several seconds to become a dead letter, so the routes for one tenant and for all share it.
	operations := []string{"requeueRecords", "dropRecords"}
	for _, id := range operations {
		node.send(id, "oversized")
		s.examples[id] = example{"body": example{"run": id}}
		s.examples[id+"OfAllTenants"] = s.examples[id]
	}
	for _, id := range operations {
		node.awaitItem("/v1/outbox/dead?run=" + id)
	}
	node.stop(syscall.SIGTERM)
}

// addHistory gives the default run two branches, and every kind of effect.
func (s *apiSample) addHistory() {
	run := s.examples["*"]["run"].(string)
	path := apiRuns + url.PathEscape(run)
	s.node.request("POST", path+"/inputs?wait=5m&type=everything", `{"big": 9007199254740993}`, "Idempotency-Key", "first")
	s.node.send(run, "message")
	awaitSlowly(s.t, "the fold has the step to abandon", s.verify)
	s.node.request("POST", path+"/rewind", `{"to": 1}`)
	s.node.send(run, "message")
}

// addRuns gives each action a run of its own, which is named after the operation.
func (s *apiSample) addRuns() {
	for id, run := range map[string]struct {
		input string // its type
		body  example
	}{
		"pauseRun":                  {input: "message"},
		"cancelRun":                 {input: "message"},
		"rewindRun":                 {"message", example{"to": 0, "all_inputs": true}},
		"removeRun":                 {input: "finish"},
		"reopenRun":                 {input: "finish"},
		"dropPendingInputs":         {input: "retryable"},
		"dropUnsentMessages":        {input: "retryable"},
		"requeueInputs":             {"terminal", example{"run": "requeueInputs"}},
		"requeueInputsOfAllTenants": {"terminal", example{"run": "requeueInputsOfAllTenants"}},
		"dropInputs":                {"terminal", example{"run": "dropInputs"}},
		"dropInputsOfAllTenants":    {"terminal", example{"run": "dropInputsOfAllTenants"}},
		"resumeRun":                 {input: "message"},
		"dropAndResumeRun":          {"message", example{"drop_older": "5m"}},
		"skipUndo":                  {"failed_undo", example{"expect_step": 1}},
	} {
		s.node.send(id, run.input)
		if s.examples[id] = (example{"run": id}); run.body != nil {
			s.examples[id]["body"] = run.body
		}
	}

	// resumeRuns leaves a run alone that an operator has paused.
	for _, id := range []string{"resumeRun", "dropAndResumeRun", "skipUndo"} {
		s.node.request("POST", apiRuns+id+"/pause", "")
	}
}

func (s *apiSample) addCalls() {
	for id, call := range map[string]struct {
		tool, status string
		body         example
	}{
		"showCall":    {"pay", "awaiting_approval", nil},
		"approveCall": {"pay", "awaiting_approval", nil},
		"rejectCall":  {"pay", "awaiting_approval", example{"reason": "too much"}},
		"retryCall":   {"crash", "uncertain", nil},
		"resolveCall": {"crash", "uncertain", example{"result": 1}},
	} {
		s.node.send(id, call.tool)
		s.examples[id] = example{"id": s.node.awaitItem("/v1/calls?run=" + id + "&status=" + call.status)["id"]}
		if call.body != nil {
			s.examples[id]["body"] = call.body
		}
	}
}

// verify returns an error unless the fold has exactly the node's events.
func (s *apiSample) verify() error {
	out, err := exec.Command(binary(s.t), "fold", "verify", "--db", s.db("fold"), "--against", s.db("n1")).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

func (s *apiSample) awaitVerified() {
	awaitSlowly(s.t, "the node has shipped its records, and the fold has them", func() error {
		var stats struct{ Pending int }
		if s.node.get("/v1/outbox/stats", &stats); stats.Pending > 0 {
			return fmt.Errorf("%d records are pending", stats.Pending)
		}
		return s.verify()
	})
}

// awaitHealthy waits until /readyz is 200 and reports no problem with a broker. Dead letters may make it degraded.
func (s *apiServer) awaitHealthy() {
	awaitSlowly(s.t, s.Args[1]+" is healthy", func() error {
		if s.exited() {
			s.t.Fatalf("%s exited: %v\n%s", s.Args[1], s.err, &s.log)
		}
		code, body, err := testkit.Fetch(s.t.Context(), "http://"+s.addr+"/readyz")
		if err == nil && (code != http.StatusOK || strings.Contains(string(body), "connect")) {
			return fmt.Errorf("status %d: %s", code, body)
		}
		return err
	})
}

// request sends a request that must succeed, and returns the response's body. header has a name and a value in turn.
func (s *apiServer) request(method, path, body string, header ...string) []byte {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.addr+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	header = append(header, "Authorization", "Bearer "+apiAdminToken, "Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}

	response, err := http.DefaultClient.Do(r)
	if err != nil {
		s.t.Fatalf("%v\n%s", err, &s.log)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		s.t.Fatalf("%s %s: %s, %v\n%s", method, path, response.Status, err, text)
	}
	return text
}

func (s *apiServer) get(path string, result any) {
	s.t.Helper()
	if err := json.Unmarshal(s.request("GET", path, ""), result); err != nil {
		s.t.Fatal(err)
	}
}

// send sends an input of a type to a run of the sample agent, and waits for its outcome.
func (s *apiServer) send(run, typ string) {
	s.t.Helper()
	s.request("POST", apiRuns+url.PathEscape(run)+"/inputs?wait=5m&type="+typ, `{"celsius": 21.5}`)
}

// awaitItem waits until a list is not empty, and returns its first item.
func (s *apiServer) awaitItem(path string) map[string]any {
	s.t.Helper()
	var list struct{ Items []map[string]any }
	testkit.Eventually(s.t, "an item in "+path, func() bool {
		s.get(path, &list)
		return len(list.Items) > 0
	})
	return list.Items[0]
}
