package agenthost

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

const deferred = `"id":"t/r/b/1/-","next":"continue","defer":true`

// replyOnce is a resident process that writes some lines for its first step.
func replyOnce(t *testing.T, wait time.Duration, lines ...string) Shared {
	h := newHost(t, fmt.Sprintf("read -r step; echo '%s'; read -r step", strings.Join(lines, "\n")), ExecOptions{})
	h.revisionWait = wait
	return Shared{h.Exec}
}

func stepWithoutInput() agent.Step {
	s := step("")
	s.Input = nil
	return s
}

// finalState returns the state that the executor would commit.
func finalState(effects agent.Effects, until context.Context) string {
	if r, ok := until.(*revisable); ok {
		return cmp.Or(string(r.AwaitRevision()), string(effects.State))
	}
	return string(effects.State)
}

func TestRevisionReplacesTheState(t *testing.T) {
	t.Parallel()
	const declares, first = `{"features":["revisions"]}`, `{` + deferred + `,"state":1}`
	revise := func(reply string) string { return `{"wake":"t/r","revision":` + reply + `}` }
	revision := revise(`{` + deferred + `,"state":2}`)

	for name, c := range map[string]struct {
		lines   []string
		attempt int64
		want    string
	}{
		"in time":       {[]string{declares, first, revision}, 1, "2"},
		"plain wake":    {[]string{declares, first, `{"wake":"t/r"}`}, 1, "1"},
		"undeclared":    {[]string{first, revision}, 1, "1"},
		"later attempt": {[]string{declares, first, revision}, 2, "1"},
		"with effects":  {[]string{declares, `{` + deferred + `,"state":1,"events":[{"type":"e"}]}`, revision}, 1, "1"},
		"invalid":       {[]string{declares, first, revise(`{` + deferred + `,"state":[[}`)}, 1, "1"},
		"other step":    {[]string{declares, first, strings.Replace(revision, "/1/", "/7/", 1)}, 1, "1"},
		"earlier send":  {[]string{declares, revision, first, `{"wake":"t/r"}`}, 1, "1"},
	} {
		s := stepWithoutInput()
		s.Attempt = c.attempt
		effects, until, err := replyOnce(t, 2*testkit.Timeout, c.lines...).ResidentStep(t.Context(), s)
		testkit.Must(t, err)

		if got := finalState(effects, until); got != c.want {
			t.Errorf("%s: the state is %s, want %s", name, got, c.want)
		}
		testkit.Receive(t, name+": the deferral ends", until.Done())
	}
}

func TestSlowFunctionLeavesTheFirstReply(t *testing.T) {
	t.Parallel()
	s := replyOnce(t, revisionWait, `{"features":["revisions"]}`, `{`+deferred+`,"state":1}`)
	effects, until, err := s.ResidentStep(t.Context(), stepWithoutInput())
	testkit.Must(t, err)

	if got := finalState(effects, until); got != "1" || until.Err() != nil {
		t.Errorf("the state is %s, and the deferral has the error %v; want 1 and none", got, until.Err())
	}
}
