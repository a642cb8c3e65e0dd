//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/bintest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

// Schemathesis generates valid and invalid requests from the OpenAPI document that a node and a fold serve, and checks
// their responses against it. POSTRIDER_TEST_SEED selects other random requests. POSTRIDER_TEST_CASES sets their
// number per operation, and adds the stateful phase, whose requests also depend on earlier responses.
func TestAPIMatchesItsDocument(t *testing.T) {
	t.Parallel()
	seed := envNumber(t, "POSTRIDER_TEST_SEED", 1)
	cases := envNumber(t, "POSTRIDER_TEST_CASES", uint64(testsize.Full(5, 20)))
	t.Logf("POSTRIDER_TEST_SEED=%d POSTRIDER_TEST_CASES=%d", seed, cases)
	phases := "examples,coverage,fuzzing"
	if os.Getenv("POSTRIDER_TEST_CASES") != "" {
		phases += ",stateful"
	}
	bintest.Install(t, "api")

	s := startAPISample(t)
	for _, server := range []*apiServer{s.fold, s.node} {
		operations := server.operations(server == s.fold)
		statuses := schemathesis(t, server, s.examples, operations,
			"--phases", phases, "--seed", fmt.Sprint(seed), "--max-examples", fmt.Sprint(cases))
		for _, id := range operations {
			if statuses[id][http.StatusOK]+statuses[id][http.StatusAccepted] == 0 {
				t.Errorf("%s never succeeded, so startAPISample may lack an example; statuses: %v", id, statuses[id])
			}
		}
		t.Logf("responses by operation and status: %v", statuses)
	}

	s.awaitVerified()
	for _, server := range []*apiServer{s.node, s.fold} {
		server.awaitHealthy()
		server.stop(syscall.SIGTERM)
		log := server.log.String()
		if server.err != nil || strings.Contains(log, "panic") || strings.Contains(log, "level=ERROR") {
			t.Errorf("%s: exit error %v, log:\n%s", server.Args[1], server.err, log)
		}
	}
}

// operations returns the IDs of the operations that a node or a fold serves. Each operation belongs to at least one.
func (s *apiServer) operations(ofFold bool) (ids []string) {
	var document struct {
		Paths map[string]map[string]json.RawMessage
	}
	s.get("/openapi.json", &document)

	for path, item := range document.Paths {
		if strings.HasPrefix(path, "/v1/") && strings.HasPrefix(path, "/v1/fold/") != ofFold {
			continue
		}
		delete(item, "parameters")
		for text := range maps.Values(item) {
			var operation struct{ OperationID string }
			if err := json.Unmarshal(text, &operation); err != nil {
				s.t.Fatal(err)
			}
			ids = append(ids, operation.OperationID)
		}
	}

	slices.Sort(ids)
	return ids
}

// schemathesis tests operations of a server, and returns the number of responses by operation and status.
func schemathesis(
	t *testing.T, server *apiServer, examples map[string]example, operations []string, flags ...string,
) (statuses map[string]map[int]int) {
	t.Helper()
	examplesJSON, err := json.Marshal(examples)
	if err != nil {
		t.Fatal(err)
	}

	root, url := repositoryRoot(t), "http://"+server.addr
	files := filepath.Join(root, "testdata/openapi")
	cmd := exec.Command(filepath.Join(root, ".ci/api/venv/bin/schemathesis"), slices.Concat([]string{
		"--config-file", filepath.Join(files, "schemathesis.toml"), "run", url + "/openapi.json",
		"--include-operation-id-regex", "^(" + strings.Join(operations, "|") + ")$",
	}, flags)...)
	var stderr testkit.Log
	cmd.Dir, cmd.Stderr = t.TempDir(), &stderr
	cmd.Env = []string{ // nothing is inherited, such as a proxy
		"HOME=" + cmd.Dir, "PYTHONPATH=" + files, "PYTHONDONTWRITEBYTECODE=1", "PYTHONHASHSEED=0", "PYTHONUTF8=1",
		"SERVER_URL=" + url, "ADMIN_TOKEN=" + apiAdminToken, "EXAMPLES=" + string(examplesJSON),
	}

	p := spawnCmd(t, cmd)
	if <-p.done; p.err != nil {
		t.Errorf("Schemathesis on %s: %v\n%s%s", server.Args[1], p.err, &p.stdout, &stderr)
	}
	t.Logf("Schemathesis on %s used %s of CPU", server.Args[1], p.ProcessState.UserTime()+p.ProcessState.SystemTime())

	text, err := os.ReadFile(filepath.Join(cmd.Dir, "statuses.json"))
	if err == nil {
		err = json.Unmarshal(text, &statuses)
	}
	if err != nil {
		t.Fatal(err)
	}
	return statuses
}
