//go:build sdk

package sdktest

import (
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// supervise restarts the node after each crash, as systemd would, until done is true.
func (n *node) supervise(what string, done func() bool) {
	n.t.Helper()
	testkit.Eventually(n.t, what, func() bool {
		select {
		case <-n.exited:
			n.launch()
			return false
		default:
			return done()
		}
	})
}

// stored reads the status and the step of a run from the database, because the node may crash during a request.
func (n *node) stored(name string) (status, step string) {
	n.t.Helper()
	db := released.Open(n.t, n.db())
	defer db.Close()

	row := db.Column(`SELECT r.status || ' ' || b.head_step FROM run r JOIN branch b ON b.id = r.live WHERE r.name = ?`, name)
	status, step, _ = strings.Cut(row[0], " ")
	return status, step
}

func (n *node) superviseUntil(name, status string) {
	n.t.Helper()
	n.supervise("run "+name+" is "+status, func() bool {
		got, _ := n.stored(name)
		return got == status && n.listens()
	})
}

// skipDelay kills the node as if the function of run r had crashed it, and waits until that run has taken its next step.
// The function's delays would add up to most of an hour.
func (n *node) skipDelay() (status string) {
	n.t.Helper()
	n.stop(syscall.SIGKILL)
	_, before := n.stored("r")

	n.supervise("run r takes a step", func() bool {
		var step string
		status, step = n.stored("r")
		return step != before || status == "paused" || status == "failed"
	})
	return status
}

// submit stores an input without the node, which may crash before it has answered.
func (n *node) submit(agent, name, typ, data string) {
	n.t.Helper()
	n.cli(0, "send", agent, name, "--data", data, "--type", typ, "--db", n.db())
}

// A function crashes the node within its step, or after that step is committed. Other runs finish between the crashes.
func TestGoFunctionThatCrashesTheNodeIsGivenUp(t *testing.T) {
	t.Parallel()
	for agent, end := range map[string]string{"crash": "paused", "unattended-crash": "failed"} {
		for _, milliseconds := range []string{"0", "100"} {
			t.Run(agent+" after "+milliseconds, func(t *testing.T) {
				t.Parallel()
				testCrashingFunction(newProject(t, golang).serveOverlap(), agent, milliseconds, end)
			})
		}
	}
}

func testCrashingFunction(n *node, agent, milliseconds, end string) {
	n.submit(agent, "r", "start", milliseconds)
	n.supervise("the function starts three times", func() bool { return n.starts("r") >= 3 })

	for restarts := 1; n.skipDelay() != end; restarts++ {
		if restarts > 40 {
			n.t.Fatalf("run r is not %s after %d restarts", end, restarts)
		}

		if restarts == 12 {
			n.openGate("other")
			n.submit("order", "other", "start", "false")
			n.superviseUntil("other", "done")
		}
	}
	n.superviseUntil("r", end)

	if end == "failed" {
		n.awaitLogged("clean up r")
		return
	}

	n.openGate("r")
	n.direct("resume")
	n.awaitResult("r", "null")
}

func TestGoWorkflowThatCrashesTheNodeIsGivenUp(t *testing.T) {
	n := startRestored(t, golang, "valve")
	n.direct("open")

	n.submit("valve", "r", "do", `"crash"`)
	n.superviseUntil("r", "failed")
	n.wantLog(0, "open", "unopen")
}
