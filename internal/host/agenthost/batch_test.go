package agenthost

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/retry"
	"postrider/internal/test/testkit"
)

// batchScript answers with its process ID, and with whether the step was in a batch. The run says what else it does.
const batchScript = `while IFS= read -r line; do
	[ -n "$old" ] || echo '{"features":["batches"]}'
	run=${line#*\"run\":\"} run=${run%%\"*} batched=alone
	case $line in *'"batched":true,"state":'*) batched=batched; echo '{"output":"in '$run'"}' ;; esac
	case $run in
	crash) exit 3 ;;
	hang*) read -r never <"$gate.fifo" ;;
	gated*) echo '{"log":"waiting in '$run'"}'; until [ -e "$gate.$run" ]; do sleep 0.01; done ;;
	lacks*) [ $batched = alone ] || { echo "${line%%,\"tenant\"*}"',"error":{"code":"pause","exhausted":true}}'; continue; } ;;
	esac
	echo "${line%%,\"tenant\"*},\"state\":\"$$ $batched\"}"
done`

type batchHost struct {
	*host
	gate string
}

func newBatchHost(t *testing.T, variables string, o ExecOptions) batchHost {
	gate := filepath.Join(t.TempDir(), "gate")
	prefix := fmt.Sprintf("gate='%s' %s; [ -p \"$gate.fifo\" ] || mkfifo \"$gate.fifo\"; ", gate, variables)
	return batchHost{newHost(t, prefix+batchScript, o), gate}
}

type answer struct {
	pid, mode string
	err       error
}

func (h batchHost) begin(ctx context.Context, run string) <-chan answer {
	s, done := step("in"), make(chan answer, 1)
	s.Run = run
	go func() {
		effects, _, err := Shared{h.Exec}.ResidentStep(ctx, s)
		pid, mode, _ := strings.Cut(strings.Trim(string(effects.State), `"`), " ")
		done <- answer{pid, mode, err}
	}()
	return done
}

// together queues the steps of runs in their order, while the process is running but the test has the turn.
func (h batchHost) together(runs ...string) (first answer, answers map[string]<-chan answer) {
	first = testkit.Receive(h.t, "the first step", h.begin(h.t.Context(), "first"))
	h.residentTurn <- struct{}{}
	defer func() { <-h.residentTurn }()

	answers = map[string]<-chan answer{}
	for i, run := range runs {
		answers[run] = h.begin(h.t.Context(), run)
		testkit.Eventually(h.t, run+" is queued", func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return len(h.queued) == i+1
		})
	}
	return first, answers
}

func (h batchHost) open(run string) { testkit.Must(h.t, os.WriteFile(h.gate+"."+run, nil, 0o600)) }

func TestOnlyAProcessThatAsksGetsBatches(t *testing.T) {
	t.Parallel()
	var runs []string
	for i := range maxBatch + 2 {
		runs = append(runs, fmt.Sprint("r", i, "x"))
	}

	for variables, mode := range map[string]string{"old=": "batched", "old=1": "alone"} {
		h := newBatchHost(t, variables, ExecOptions{})
		first, answers := h.together(runs...)
		for _, run := range runs {
			if a := testkit.Receive(t, run, answers[run]); a != (answer{first.pid, mode, nil}) {
				t.Errorf("%s: %s got %v", variables, run, a)
			}
			if n := h.log.Count("run=" + run + ` step=1 text="in ` + run); (n == 1) != (mode == "batched") {
				t.Errorf("%s: the log has the output of %s %d times", variables, run, n)
			}
		}

		if slots := (Shared{h.Exec}).BatchSlots(); (slots > 0) != (mode == "batched") {
			t.Errorf("%s: there are %d slots for batches", variables, slots)
		}
	}
}

func TestFaultInABatchCountsAgainstOneStep(t *testing.T) {
	t.Parallel()
	for culprit, want := range map[string]string{"crash": "exit status 3", "hang": "no reply"} {
		o := ExecOptions{}
		if culprit == "hang" {
			o.StepTimeout = 2 * time.Second
		}

		h := newBatchHost(t, "", o)
		_, answers := h.together("a", "b", culprit, "c", "d")
		checkError(t, testkit.Receive(t, culprit, answers[culprit]).err, want)
		for _, run := range []string{"a", "b", "c", "d"} {
			testkit.Must(t, testkit.Receive(t, run, answers[run]).err)
		}

		// As without batches, the culprit ends the process that has functions, and then a new one.
		if n := h.log.Count("its functions start again"); n != 1 {
			t.Errorf("%s: the functions have been lost %d times, want once", culprit, n)
		}
	}
}

func TestSlowStepHoldsBackNoEarlierReply(t *testing.T) {
	t.Parallel()
	h := newBatchHost(t, "", ExecOptions{})
	_, answers := h.together("a", "gated", "b")
	if a := testkit.Receive(t, "the reply ahead of the slow step", answers["a"]); a.mode != "batched" {
		t.Errorf("got %v, want a reply from a batch", a)
	}

	h.open("gated")
	testkit.Must(t, testkit.Receive(t, "the reply behind it", answers["b"]).err)
}

func TestDeadlineBehindASlowStepUsesNoAttempt(t *testing.T) {
	t.Parallel()
	h := newBatchHost(t, "", ExecOptions{})
	slow := deadlineOn(t)
	guilty := h.begin(slow, "gated")
	h.waitLog("waiting in gated", 1)

	behind := h.begin(slow, "behind")
	close(slow.passed)
	if busy, ok := errors.AsType[*agent.Error](testkit.Receive(t, "the queued step", behind).err); !ok || busy.Code != agent.Busy {
		t.Errorf("the queued step has the error %v, want busy", busy)
	}
	checkError(t, testkit.Receive(t, "the slow step", guilty).err, "deadline exceeded")
}

// manualDeadline is a context whose deadline passes when the test says so.
type manualDeadline struct {
	context.Context
	passed chan struct{}
}

func deadlineOn(t *testing.T) manualDeadline {
	return manualDeadline{context.WithoutCancel(t.Context()), make(chan struct{})}
}

func (c manualDeadline) Done() <-chan struct{} { return c.passed }

func (c manualDeadline) Err() error {
	if retry.Closed(c.passed) {
		return context.DeadlineExceeded
	}
	return nil
}

func TestStepsBehindAnExhaustedOneGetANewProcess(t *testing.T) {
	t.Parallel()
	h := newBatchHost(t, "", ExecOptions{})
	first, answers := h.together("lacks1", "lacks2")

	checkError(t, testkit.Receive(t, "the first step", answers["lacks1"]).err, "agent says pause")
	if a := testkit.Receive(t, "the second step", answers["lacks2"]); a.err != nil || a.pid == first.pid {
		t.Errorf("got %v, want a reply from another process than %s", a, first.pid)
	}
}

func TestCloseAnswersQueuedSteps(t *testing.T) {
	t.Parallel()
	h := newBatchHost(t, "", ExecOptions{})
	_, answers := h.together("gated", "a")
	h.waitLog("waiting in gated", 1)
	answers["queued"] = h.begin(t.Context(), "queued")

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	testkit.Must(t, h.Close(ended))
	for run, done := range answers {
		if a := testkit.Receive(t, run, done); a.err == nil {
			t.Errorf("%s got %v, want an error", run, a)
		}
	}
}
