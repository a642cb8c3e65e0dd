package agenthost

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// longWorkflow answers with a long journal that has its process ID, and writes the SDK's hint. The run "lamp" has a
// handler, and the run "ended" is done.
const longWorkflow = `while IFS= read -r line; do
	key=postrider_journal next=wait
	case $line in *'"run":"lamp"'*) key=level ;; *'"run":"ended"'*) next=done ;; esac
	echo 'workflow.costly_replays: declare it' >&2
	printf '%s,"next":"%s","state":{"%s":4,"pid":%d,"text":"%01024d"}}\n' "${line%%,\"tenant\"*}" $next $key $$ 0
done`

// newGrownHost returns a host with three idle processes of longWorkflow.
func newGrownHost(t *testing.T, o ExecOptions) *host {
	h := newGrowingHost(t, longWorkflow, o)
	for range 3 {
		p, err := h.acquire(t.Context(), true, need{})
		testkit.Must(t, err)
		defer h.release(p, true)
	}
	return h
}

func (h *host) processOf(run string) int {
	s := step("go")
	s.Run = run
	effects, err := h.Step(h.t.Context(), s)
	testkit.Must(h.t, err)

	var state struct{ PID int }
	testkit.Must(h.t, json.Unmarshal(effects.State, &state))
	return state.PID
}

func TestLongWorkflowsKeepTheirProcesses(t *testing.T) {
	t.Parallel()
	for _, dev := range []bool{false, true} {
		h := newGrownHost(t, ExecOptions{IdleTimeout: time.Hour, Reload: dev})
		a, b, free := h.processOf("a"), h.processOf("b"), h.processOf("lamp")
		if a == b || free == a || free == b {
			t.Fatalf("the runs share a process: %d, %d and %d", a, b, free)
		}

		want := map[string]int{"a": a, "b": b, "lamp": free, "ended": free}
		for run := range strings.FieldsSeq("a b ended a lamp b b lamp a") {
			if got := h.processOf(run); got != want[run] {
				t.Errorf("run %s has process %d, want %d", run, got, want[run])
			}
		}
	}
}

func TestWaitingRunLosesItsProcessBeforeABusyOne(t *testing.T) {
	t.Parallel()
	waiting := &process{kept: keptRun{runKey{name: "a"}, true, time.Now().Add(-time.Hour)}}
	busy := &process{kept: keptRun{runKey{name: "b"}, true, time.Now().Add(time.Hour)}}
	if e := (&Exec{idle: []*process{waiting, busy}}); e.takeIdle(runKey{name: "c"}) != waiting {
		t.Error("the busy run has lost its process")
	}
}

func TestPoolShrinksAlthoughEachProcessKeepsARun(t *testing.T) {
	t.Parallel()
	h := newGrownHost(t, ExecOptions{IdleTimeout: time.Second})
	testkit.Eventually(t, "one process takes all steps", func() bool {
		a, b, c := h.processOf("a"), h.processOf("b"), h.processOf("c")
		return a == b && b == c
	})
}

func TestPoolLogsTheHintOfCostlyReplaysOnce(t *testing.T) {
	t.Parallel()
	h := newGrownHost(t, ExecOptions{})
	h.processOf("a")
	h.processOf("b")
	if log := h.log.String(); strings.Count(log, "declare it") != 1 {
		t.Errorf("want one hint in the log:\n%s", log)
	}
}
