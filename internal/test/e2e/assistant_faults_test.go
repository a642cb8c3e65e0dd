//go:build faults

package e2e

import (
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/bintest"
	"postrider/internal/test/llmtest"
)

// The page's commands run with the real openai package. The scripted server is down at first, and busy later.
func TestAssistantExampleCommands(t *testing.T) {
	t.Parallel()
	call := func(id, tool string) llmtest.Reply {
		reply := llmtest.Calls(tool, `{"name":"p3"}`)
		reply.Body = strings.Replace(reply.Body, "call_0", id, 1)
		return reply
	}
	server := llmtest.Start(t, llmtest.Script(
		llmtest.Reply{Drop: true},
		call("first", "read_temperature"),
		call("second", "stop_pump"),
		llmtest.Error(http.StatusTooManyRequests, "busy"),
		llmtest.Text("p3 was at 96 °C, so I stopped it."),
	))

	followPage(t, "examples/assistant/README.md", "MODEL_URL="+server.URL, "MODEL_KEY=none", pathWith(pythonTools(t)))

	var asked []string
	for _, r := range server.Requests() {
		asked = append(asked, r.Last().Content)
	}
	if want := []string{"Check pump p3.", "Check pump p3.", "96", `"stopped"`, `"stopped"`}; !slices.Equal(asked, want) {
		t.Errorf("the requests end with %q, want %q", asked, want)
	}
}

// pythonTools returns the directory of the python3 that the SDK's tests use, which has pip and openai.
func pythonTools(t *testing.T) string {
	t.Helper()
	bintest.Install(t, "python")
	return filepath.Join(repositoryRoot(t), ".ci/python/venv/bin")
}

func repositoryRoot(t *testing.T) string {
	t.Helper()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	return root
}
