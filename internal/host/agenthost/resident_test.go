package agenthost

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// residentScript defers each step, and answers with its process ID. The ID of the input says what else it does.
const residentScript = `while IFS= read -r line; do
	case $line in
	*'"interrupt":"t/r"'*) echo '{"output":"interrupted","run":"t/r","agent":"a"}'; continue ;;
	*'"id":"victim"'*) [ -z "$used" ] || exit 3 ;;
	*'"id":"poison"'*) exit 3 ;;
	*'"id":"full"'*) echo '{"full":true}' ;;
	*'"id":"room"'*) echo '{"full":false}' ;;
	*'"id":"slow"'*) echo '{"log":"in flight"}'; until [ -e "$gate" ]; do sleep 0.01; done ;;
	*'"id":"deep"'*) printf '%s,"state":%s\n' "${line%%,\"tenant\"*}" "$(head -c 20000 /dev/zero | tr '\0' '[')"; continue ;;
	*'"id":"latin1"'*) printf '%s,"state":"\351"}\n' "${line%%,\"tenant\"*}"; continue ;;
	*'"id":"long"'*) printf '%s,"state":"' "${line%%,\"tenant\"*}"; head -c 34000000 /dev/zero; echo '{"}'; continue ;;
	*'"id":"memory"'*) echo "${line%%,\"tenant\"*}"',"error":{"code":"pause","exhausted":true}}'; continue ;;
	esac
	used=1
	echo "${line%%,\"tenant\"*},\"state\":$$,\"next\":\"continue\",\"defer\":true}"
	case $line in
	*'"id":"wake"'*) echo '{"wake":"t/r"}' ;;
	*'"id":"garbage"'*) echo '{"no":"notice"}' ;;
	*'"id":"exit"'*) exit 0 ;;
	esac
done`

func newResidentHost(t *testing.T, procs int) (h *host, gate string) {
	gate = filepath.Join(t.TempDir(), "gate")
	return newHost(t, "gate='"+gate+"'; "+residentScript, ExecOptions{Procs: procs}), gate
}

func (h *host) residentStep(input string) (pid string, until context.Context) {
	h.t.Helper()
	effects, until, err := Shared{h.Exec}.ResidentStep(h.t.Context(), step(input))
	testkit.Must(h.t, err)
	return string(effects.State), until
}

func TestDeferralEndsWithAWakeOrWithItsProcess(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"wake", "garbage", "exit", "reload"} {
		h, _ := newResidentHost(t, 2)
		first, earlier := h.residentStep("first")
		if earlier.Err() != nil {
			t.Fatal("the deferral has ended by itself")
		}

		_, until := h.residentStep(how)
		if how == "reload" {
			h.NewCandidate().Promote()
		}
		testkit.Receive(t, how+" ends the deferral", until.Done())
		testkit.Receive(t, how+" ends the earlier deferral", earlier.Done())

		if next, _ := h.residentStep("next"); (next == first) != (how == "wake") {
			t.Errorf("after %s, process %s follows %s", how, next, first)
		}
	}
}

func TestCancelledStepSparesTheResidentProcess(t *testing.T) {
	t.Parallel()
	h, gate := newResidentHost(t, 2)
	first, _ := h.residentStep("first")

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		_, _, err := Shared{h.Exec}.ResidentStep(ctx, step("slow"))
		done <- err
	}()
	h.waitLog("in flight", 1)
	cancel()
	checkError(t, testkit.Receive(t, "the step returns", done), "context canceled")

	Shared{h.Exec}.Interrupt("t", "r", "b")
	testkit.Must(t, os.WriteFile(gate, nil, 0o600))
	h.waitLog("run=r text=interrupted", 1)
	if next, _ := h.residentStep("next"); next != first {
		t.Errorf("process %s has replaced %s", next, first)
	}
}

func TestResidentProcessTakesOtherStepsOnlyAtTheLimit(t *testing.T) {
	t.Parallel()
	for _, procs := range []int{1, 2} {
		h, _ := newResidentHost(t, procs)
		resident, _ := h.residentStep("first")
		effects, err := h.step("lamp")
		testkit.Must(t, err)
		if (string(effects.State) == resident) != (procs == 1) {
			t.Errorf("limit %d: the resident process is %s, and the lamp's is %s", procs, resident, effects.State)
		}
	}
}

func TestCrashCountsAgainstAStepOnlyWithoutOtherFunctions(t *testing.T) {
	t.Parallel()
	h, _ := newResidentHost(t, 2)
	first, _ := h.residentStep("first")
	if next, _ := h.residentStep("victim"); next == first {
		t.Error("the process has not crashed")
	}
	if s := (Shared{h.Exec}); s.ResidentProblem(time.Now()) == "" || s.ResidentProblem(time.Now().Add(time.Hour)) != "" {
		t.Error("the crash is not reported, or is reported for too long")
	}

	_, _, err := Shared{h.Exec}.ResidentStep(t.Context(), step("poison"))
	checkError(t, err, "exit status 3")
}

func TestUnreadableReplySparesTheResidentProcess(t *testing.T) {
	t.Parallel()
	h, _ := newResidentHost(t, 2)
	first, _ := h.residentStep("first")

	for input, want := range map[string]string{"deep": "not JSON", "latin1": "not UTF-8", "long": "the reply is longer"} {
		_, _, err := Shared{h.Exec}.ResidentStep(t.Context(), step(input))
		checkError(t, err, "invalid effects: "+want)
		if next, _ := h.residentStep("next"); next != first {
			t.Fatalf("after %s, process %s has replaced %s", input, next, first)
		}
	}
}

// The run r has a function in flight.
func TestResidentProcessIsExhaustedUnlessOneOtherRunSaysSo(t *testing.T) {
	t.Parallel()
	for runs, replaced := range map[string]bool{"r": true, "a": false, "a a": false, "a b": true} {
		h, _ := newResidentHost(t, 2)
		first, _ := h.residentStep("first")

		for run := range strings.FieldsSeq(runs) {
			s := step("memory")
			s.Run = run
			_, _, err := Shared{h.Exec}.ResidentStep(t.Context(), s)
			checkError(t, err, "agent says pause")
		}
		if next, _ := h.residentStep("next"); (next != first) != replaced {
			t.Errorf("after reports of %q, process %s follows %s", runs, next, first)
		}
	}
}

func TestResidentProcessReportsThatItIsFull(t *testing.T) {
	t.Parallel()
	h, _ := newResidentHost(t, 2)
	for _, input := range []string{"first", "full", "room"} {
		h.residentStep(input)
		if problem := (Shared{h.Exec}).ResidentProblem(time.Now().Add(time.Hour)); (problem != "") != (input == "full") {
			t.Errorf("after %s, the problem is %q", input, problem)
		}
	}
}
