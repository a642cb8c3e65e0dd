package llm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
)

// editedAgent is a Reloadable whose model answers with the name that it was asked by.
type editedAgent struct {
	*Reloadable
	t         *testing.T
	path, url string
}

func newEditedAgent(t *testing.T, onRequest func(model string)) *editedAgent {
	server := llmtest.Start(t, func(r llmtest.Request) llmtest.Reply {
		onRequest(r.Model)
		return llmtest.Text("I am " + r.Model)
	})
	e := &editedAgent{t: t, path: filepath.Join(t.TempDir(), "agent.md"), url: server.URL}
	e.save("model: old")

	f, err := Load(e.path)
	testkit.Must(t, err)
	o := Options{Tools: testTools()}
	a, err := New("pumps", f, o)
	testkit.Must(t, err)

	e.Reloadable = NewReloadable("pumps", a, o)
	t.Cleanup(func() { _ = e.Close(t.Context()) })
	return e
}

func (e *editedAgent) save(settings string) {
	testkit.Must(e.t, os.WriteFile(e.path, []byte("---\nbase_url: "+e.url+"\n"+settings+"\n---\n"), 0o600))
}

func (e *editedAgent) answersAs(model string) {
	effects, err := e.Step(e.t.Context(), agent.Step{
		Run: "r", State: []byte("null"), Input: &agent.Input{ID: "1", Type: "message", Data: []byte(`{"text":"Who?"}`)},
	})
	if err != nil || !strings.Contains(string(effects.State), "I am "+model) {
		e.t.Errorf("want an answer from %s: %s, %v", model, effects.State, err)
	}
}

func TestReloadLetsAStepFinishWithTheOldFile(t *testing.T) {
	asked, release, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	e := newEditedAgent(t, func(model string) {
		if model == "old" {
			close(asked)
			<-release
		}
	})
	go func() { defer close(done); e.answersAs("old") }()
	testkit.Receive(t, "the request", asked)

	e.save("model: new\nconcurrency: 7")
	if err := e.Reload(t.Context()); err != nil {
		t.Error(err)
	}
	close(release)
	testkit.Receive(t, "the step to end", done)
	e.answersAs("new")

	if requests := testutil.ToFloat64(e.requests.WithLabelValues("ok")); requests != 2 || e.Traits().Slots != 7 {
		t.Errorf("%v requests are counted and there are %d slots, want 2 and 7", requests, e.Traits().Slots)
	}
}

func TestInvalidFileKeepsTheOldAgent(t *testing.T) {
	t.Setenv("OTHER_KEY", "secret")
	e := newEditedAgent(t, func(string) {})
	for settings, want := range map[string]string{
		"model: [new":                        "invalid YAML",
		"model: new\ntools: nonexistent":     "nonexistent",
		"model: new\napi_key_env: NO_KEY":    "is not set",
		"model: new\napi_key_env: OTHER_KEY": "needs a restart",
	} {
		e.save(settings)
		if err := e.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", settings, err, want)
		}
		e.answersAs("old")
	}
}

func TestReloadKeepsPublishForItsApprovalPattern(t *testing.T) {
	t.Parallel()
	e := newEditedAgent(t, func(string) {})
	e.o.Approve = []string{"publish"}
	e.save("model: old\npublish: valve")
	testkit.Must(t, e.Reload(t.Context()))

	e.save("model: old")
	if err := e.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "--approve publish") {
		t.Errorf("got %v", err)
	}
}
