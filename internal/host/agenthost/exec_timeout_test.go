package agenthost

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/host/subprocess"
	"postrider/internal/test/testkit"
)

func TestASilentProcessIsKilledAndTheNextStepGetsAFreshOne(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	h := newHost(t, "HOLD="+fifo.path+" "+odd("forks-silent"), ExecOptions{StepTimeout: 20 * time.Millisecond})
	h.gateOnLog("in flight", 1)
	h.fails("x", "no reply or heartbeat for 20ms")
	fifo.waitAllExited()
	h.gateOnLog("in flight", 2)
	h.fails("y", "no reply or heartbeat for 20ms")
	fifo.waitAllExited()
	if n := h.log.Count("in flight"); n != 2 {
		t.Errorf("%d processes had a step in flight", n)
	}
}

func TestARetryAfterSilenceSucceeds(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("flaky"), ExecOptions{StepTimeout: 20 * time.Millisecond})
	h.gateOnLog("in flight", 1)
	h.fails("x", "no reply or heartbeat")
	h.o.StepTimeout = testkit.Timeout
	s := step("x")
	s.Attempt = 2
	if _, err := h.Step(t.Context(), s); err != nil {
		t.Error(err)
	}
}

func TestProcessThatNeverReadsTimesOut(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("deaf"), ExecOptions{})
	h.startTimeout = 20 * time.Millisecond
	s := step("x")
	s.State = json.RawMessage(`"` + strings.Repeat("s", 1<<20) + `"`) // more than a pipe holds
	_, err := h.Step(t.Context(), s)
	checkError(t, err, "has not read its first request within 20ms")
}

func TestAStoppedProcessIsKilled(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	h := newHost(t, "HOLD="+fifo.path+" "+odd("stopped"), ExecOptions{StepTimeout: 20 * time.Millisecond, KillGrace: 50 * time.Millisecond})
	h.gateOnLog("in flight", 1)
	h.fails("x", "no reply or heartbeat")
	fifo.waitAllExited()
}

// The agent stops itself with SIGSTOP and ignores SIGTERM. After the timeout, a helper in the same process group receives
// the SIGTERM and resumes the agent, which then replies late.
func TestLateReplyFromAStoppedProcessIsIgnored(t *testing.T) {
	t.Parallel()
	said := filepath.Join(t.TempDir(), "said")
	command := `agent=$$; (trap "while kill -CONT $agent; do sleep 0.02; done; exit" TERM; echo "trap is set" >&2; exec 2>&-; ` +
		`while :; do sleep 0.02; done) >&- & ` +
		`trap "" TERM; read -r line; if test -e ` + said + `; then echo '{"id":"t/r/b/1/x","state":"fresh"}'; read -r line; exit; fi; ` +
		`echo "trap is set" >&2; kill -STOP $$; echo '{"id":"t/r/b/1/x","state":"late"}' && echo said >` + said
	h := newHost(t, command, ExecOptions{StepTimeout: 20 * time.Millisecond})
	h.gateOnLog("trap is set", 2)
	h.fails("x", "no reply or heartbeat for 20ms")
	if _, err := os.Stat(said); err != nil {
		t.Errorf("the agent sent no late reply: %v", err)
	}
	h.o.StepTimeout = testkit.Timeout
	eff, err := h.step("x") // the next attempt, with the same ID
	if err != nil || string(eff.State) != `"fresh"` {
		t.Errorf("state %s, error %v", eff.State, err)
	}
}

// The agent sends 14 heartbeats one second apart, and the step timeout is two seconds.
func TestHeartbeatsKeepAStepAlive(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, last     string // the line that follows the heartbeats
		deadline, want time.Duration
		wantErr        string
	}{
		{"until the reply", `{"id":"x"}`, time.Hour, 14 * time.Second, "<nil>"},
		{"until they stop", `{"log":"busy"}`, time.Hour, 15 * time.Second, "no reply or heartbeat for 2s"},
		{"until the deadline", `{"id":"x"}`, 5 * time.Second, 5 * time.Second, "deadline exceeded"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, w := io.Pipe()
			pending := &call{id: "x", result: make(chan result, 1), heartbeat: make(chan struct{}, 1)}
			p := &process{child: new(subprocess.Process), call: pending, log: slog.New(slog.DiscardHandler)}
			var running sync.WaitGroup
			defer running.Wait()
			running.Go(func() { p.readStdout(r) })
			running.Go(func() {
				defer w.Close()
				for range 14 {
					fmt.Fprintln(w, `{"id":"x","heartbeat":true}`)
					<-time.After(time.Second)
				}
				fmt.Fprintln(w, c.last)
			})
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			start := time.Now()
			a := p.await(ctx, pending, nil, 2*time.Second)
			if took := time.Since(start); took != c.want || a.err != nil || !strings.Contains(fmt.Sprint(a.fault), c.wantErr) {
				t.Errorf("%s: after %v: %+v", c.name, took, a)
			}
		})
	}
}

func TestAHeartbeatIsNotAReply(t *testing.T) {
	t.Parallel()
	newHost(t, odd("beats", "1"), ExecOptions{}).pid("x")
}

func TestHeartbeatsDoNotMoveTheDeadline(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	h := newHost(t, `exec 9>`+fifo.path+`; echo held >&9; read -r line; `+
		`while :; do echo '{"id":"t/r/b/1/x","heartbeat":true}'; echo '{"log":"beat"}'; sleep 0.02; done`, ExecOptions{})
	ctx, expire := context.WithCancelCause(t.Context())
	h.ready = func() {
		h.waitLog("text=beat", 3)
		expire(context.DeadlineExceeded)
	}
	_, err := h.Step(gatedContext{ctx, h}, step("x"))
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	checkError(t, err, "agent a, step t/r/b/1/x: wait for reply")
	fifo.waitAllExited()
}

func TestCancelledStepKillsItsProcessAndReportsTheCause(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	h := newHost(t, "HOLD="+fifo.path+" "+odd("forks-silent"), ExecOptions{})
	ctx, cancel := context.WithCancelCause(t.Context())
	h.ready = func() {
		h.waitLog("in flight", 1)
		cancel(errors.New("rewound"))
	}
	_, err := h.Step(gatedContext{ctx, h}, step("x"))
	checkError(t, err, "rewound")
	fifo.waitAllExited()
}

func TestTimeoutErrorMentionsAReplyWithTheWrongID(t *testing.T) {
	t.Parallel()
	h := newHost(t, `read l; echo '{"id":"another","state":1}'; echo '{"log":"replied"}'; read l`,
		ExecOptions{StepTimeout: 20 * time.Millisecond})
	h.gateOnLog("text=replied", 1)
	_, err := h.step("x")
	if err == nil || !strings.Contains(err.Error(), "no reply or heartbeat") || !strings.Contains(err.Error(), "did not match this step") {
		t.Errorf("error: %v", err)
	}
}
