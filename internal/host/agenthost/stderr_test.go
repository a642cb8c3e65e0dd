package agenthost

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/host/subprocess"
	"postrider/internal/test/testkit"
)

// perRequest returns an agent that runs body for each request, with the variables id (JSON) and run, and the function reply.
func perRequest(body string) string {
	return `reply() { printf '{"id":%s%s}\n' "$id" "$1"; }
while IFS= read -r line; do
	id=${line#'{"id":'} id=${id%%',"tenant":'*} run=${line#*'"run":"'} run=${run%%'"'*}
	` + body + `
done`
}

func (h *host) stepOf(run string) error {
	s := step("i")
	s.Run, s.Agent = run, "agent-"+run
	_, err := h.Step(gatedContext{h.t.Context(), h}, s)
	return err
}

func detailOf(err error) string {
	if e, ok := errors.AsType[*stderrError](err); ok {
		return e.ErrorDetail()
	}
	return ""
}

func TestStderrBeforeAReplyNamesItsRun(t *testing.T) {
	t.Parallel()
	h := newHost(t, perRequest(`echo "out $run"; printf '{"log":"log %s"}\n' "$run"; printf 'err %s\nrest %s' "$run" "$run" >&2; reply`),
		ExecOptions{})
	for i := range subprocess.MaxLogRate / 4 {
		run := fmt.Sprint("r", i)
		testkit.Must(t, h.stepOf(run))

		for _, text := range []string{"out", "log", "err", "rest"} {
			want := fmt.Sprintf(`component=exec agent=agent-%s tenant=t run=%[1]s step=1 text="%s %[1]s"`, run, text)
			if h.log.Count(want) != 1 {
				t.Fatalf("when the step returns, the log lacks %s:\n%s", want, h.log.String())
			}
		}
	}
}

func TestFailureHasOnlyItsOwnStderr(t *testing.T) {
	t.Parallel()
	const own = `printf 'Traceback\n\n  line 3\nKeyError' >&2; `
	for name, c := range map[string]struct{ body, want string }{
		"crash":           {own + "exit 1", "Traceback\n\n  line 3\nKeyError"},
		"protocol error":  {own + `echo '{"broken'`, "Traceback\n\n  line 3\nKeyError"},
		"invalid effects": {own + `reply ',"typo":1'`, "Traceback\n\n  line 3\nKeyError"},
		"silent crash":    {"exit 1", ""},
		"reported error":  {own + `reply ',"error":{"code":"retryable"}'`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t, perRequest(`if [ "$run" = other ]; then printf 'secret\nsecret' >&2; reply; else `+c.body+"; fi"), ExecOptions{})
			testkit.Must(t, h.stepOf("other"))
			if err := h.stepOf("r"); err == nil || detailOf(err) != c.want || strings.Contains(err.Error(), "secret") {
				t.Errorf("got error %v with the detail %q, want the detail %q", err, detailOf(err), c.want)
			}
		})
	}
}

func TestTimeoutHasTheStderrOfTheStart(t *testing.T) {
	t.Parallel()
	h := newHost(t, "echo importing >&2; exec cat >/dev/null", ExecOptions{StepTimeout: time.Millisecond})
	h.gateOnLog("importing", 1)
	if err := h.stepOf("r"); !errors.Is(err, ErrNoReply) || detailOf(err) != "importing\n" {
		t.Errorf("got error %v with the detail %q", err, detailOf(err))
	}
}

func TestLongStderrKeepsItsEnd(t *testing.T) {
	t.Parallel()
	h := newHost(t, "read -r line; seq 100000 >&2; exit 1", ExecOptions{})
	detail := detailOf(h.stepOf("r"))
	if len(detail) < maxStderrTail || len(detail) > 2*maxStderrTail || !strings.HasSuffix(detail, "\n99999\n100000\n") {
		t.Errorf("the detail has %d bytes, and ends with %q", len(detail), detail[max(0, len(detail)-20):])
	}
}

func TestPauseReplyHasItsDetail(t *testing.T) {
	t.Parallel()
	h := newHost(t, perRequest(`reply ',"error":{"code":"pause","message":"m","detail":"a\nb"}'`), ExecOptions{})
	got, _ := errors.AsType[*agent.Error](h.stepOf("r"))
	if want := (agent.Error{Code: agent.Pause, Message: "m", Detail: "a\nb"}); got == nil || *got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
