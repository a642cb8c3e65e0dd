package agenthost

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/errcode"
	"postrider/internal/test/testkit"
)

const shortStep = 10 * time.Millisecond

// slowStart imports for much longer than shortStep. It then answers the probe, and hangs in any other request.
const slowStart = `sleep 0.3; echo imported >&2
while IFS= read -r line; do
	case $line in *'"run":"-"'*) echo "${line%%,\"tenant\"*}}" ;; esac
done`

// wantTimeoutAfterStart checks that a request has timed out, but not before its process had started.
func (h *host) wantTimeoutAfterStart(err error, starts int) {
	h.t.Helper()
	checkError(h.t, err, "no reply or heartbeat for 10ms")
	if n := h.log.Count("text=imported"); n != starts {
		h.t.Errorf("%d processes have completed their imports, want %d", n, starts)
	}
}

func TestStepTimeoutBeginsAfterTheStart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		command string
		ofApp   bool
		gate    Gate
	}{
		"raw agent":            {command: slowStart},
		"app without a probe":  {command: slowStart, ofApp: true},
		"app":                  {command: slowStart, ofApp: true, gate: openGate{probe: "a"}},
		"app behind a wrapper": {command: "cat | { " + slowStart + "; }", ofApp: true, gate: openGate{probe: "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t, c.command, ExecOptions{StepTimeout: shortStep})
			h.ofApp, h.gate = c.ofApp, c.gate

			h.wantTimeoutAfterStart(h.stepOf("r"), 1)
			h.wantTimeoutAfterStart(h.stepOf("r"), 2) // in the replacement
		})
	}
}

// A process that sleeps in its imports counts as started too early.
func TestTimeoutsOfACandidateBeginAfterItsStart(t *testing.T) {
	t.Parallel()
	h := newHost(t, slowStart, ExecOptions{StepTimeout: shortStep})
	importing := func() *Candidate {
		p, err := h.startCandidate()
		testkit.Must(t, err)
		return &Candidate{e: h.Exec, p: p}
	}

	_, err := importing().Check(t.Context(), step("x"))
	h.wantTimeoutAfterStart(err, 1)

	importing().Promote()
	h.wantTimeoutAfterStart(h.stepOf("r"), 2)
}

func TestStartThatHangsIsEndedAndBlamesNoInput(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	h := newHost(t, "HOLD="+fifo.path+" "+odd("deaf"), ExecOptions{})
	h.startTimeout = 20 * time.Millisecond
	h.gateOnLog("in flight", 1)

	s := step("x")
	s.Unattended = true
	_, err := h.Step(gatedContext{t.Context(), h}, s)

	checkError(t, err, "has not read its first request within 20ms")
	if _, outage := errors.AsType[*agent.OutageError](err); !outage || errors.Is(err, errcode.ErrNoReply) {
		t.Errorf("want an outage that is no timeout of a step: %v", err)
	}
	fifo.waitAllExited()
}

func TestShortStepTimeoutStartsNoProcessWhileTheFirstImports(t *testing.T) {
	t.Parallel()
	h := newAppHost(t, "a", ExecOptions{StepTimeout: shortStep})
	for i := range 3 {
		h.begin(fmt.Sprint("agent", i), "connect")
	}

	h.await("the steps have waited for long", func() bool {
		if n := h.log.Count("agent process started"); n > 1 {
			t.Fatalf("%d processes have started", n)
		}
		return len(h.queue.waiting) == 2 && h.queue.updated.Sub(h.queue.waiting[1].since) > 10*shortStep
	})
}

func TestHeartbeatsDoNotKeepACheckAliveForever(t *testing.T) {
	t.Parallel()
	const beats = `while :; do reply ',"heartbeat":true'; sleep 0.01; done`
	h := newHost(t, perRequest(`case $line in *'"id":"x"'*) `+beats+` ;; esac; reply`), ExecOptions{})
	_, err := h.step("first")
	testkit.Must(t, err)

	h.startTimeout = 100*time.Millisecond - checkTimeout // only their sum may expire
	_, err = Shared{h.Exec}.Check(t.Context(), step("x"), false)
	checkError(t, err, "the check has not ended within 100ms")
}

func TestActivityIsUnknownWithoutTheStateOfAProcess(t *testing.T) {
	t.Parallel()
	if active, known := Activity(1 << 30); active || known {
		t.Errorf("a group that cannot be inspected is active: %t, and that is known: %t", active, known)
	}
}
