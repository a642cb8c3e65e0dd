//go:build faults

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// valveController sends a command of each input's type to run v of the agent valve.
const valveController = `
import json, sys
for line in sys.stdin:
    step = json.loads(line)
    command = {"agent": "valve", "run": "v", "type": step["input"]["type"]}
    print(json.dumps({"id": step["id"], "commands": [command]}), flush=True)
`

// A run sends OPEN and CLOSE to an offline node. Mosquitto is killed in between, and keeps the node's session but loses
// OPEN. The receiver is killed too, while CLOSE waits.
func TestCommandOrderSurvivesAKilledBroker(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"resent": "OPEN CLOSE", "sender rewound": "CLOSE"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, sender := loseFirstCommand(t)
			r.start("n2", "--agent", "valve=go:counter")
			testkit.Eventually(t, "CLOSE is listed as waiting", func() bool {
				out, _ := r.run("n2", "inbox", "ls")
				return strings.Contains(out, "waits for an earlier command from run c of node n1")
			})
			if out, _ := r.run("n2", "doctor"); !strings.Contains(out, "a command waits") {
				t.Errorf("doctor does not report the wait:\n%s", out)
			}

			r.start("n2", "--agent", "valve=go:counter")
			if name == "sender rewound" {
				output(t, r.bin, "rewind", "c", "--to", "0", "--db", r.db("n1"))
			}
			r.start("n1", sender...)

			types := strings.Fields(want)
			testkit.Eventually(t, "the commands are consumed", func() bool { return r.steps("n2") == int64(len(types)) })
			out, _ := r.run("n2", "runs", "steps", "v")
			steps := strings.Split(out, "\n") // newest first
			for i, typ := range types {
				if !strings.Contains(steps[len(types)-1-i], fmt.Sprintf(`"input_type":%q`, typ)) {
					t.Errorf("step %d did not consume %s:\n%s", i+1, typ, out)
				}
			}
		})
	}
}

// loseFirstCommand returns two stopped nodes whose broker has queued only CLOSE, and the flags of the sender.
func loseFirstCommand(t *testing.T) (r *ring, sender []string) {
	addr := mqtttest.Port(t)
	r = &ring{t: t, bin: binary(t), url: "tcp://" + addr, dir: t.TempDir(), proc: map[string]*process{}}
	startBroker := func() *process {
		return mosquittoAt(t, addr, "user root", "persistence true", "persistence_location "+r.dir+"/")
	}

	broker := startBroker()
	r.start("n2", "--agent", "valve=go:counter")
	r.proc["n2"].stop(syscall.SIGTERM)
	broker.stop(syscall.SIGTERM) // saves the session

	script := filepath.Join(r.dir, "controller.py")
	if err := os.WriteFile(script, []byte(valveController), 0o600); err != nil {
		t.Fatal(err)
	}
	sender = []string{"--agent", "controller=exec:python3 " + script, "--route", "valve=n2"}
	send := func(typ string) {
		output(t, r.bin, "send", "controller", "c", "--type", typ, "--wait", "--db", r.db("n1"))
		awaitShipped(t, r.db("n1"))
	}

	broker = startBroker()
	r.start("n1", sender...)
	send("OPEN")
	broker.stop(syscall.SIGKILL)
	startBroker()
	send("CLOSE")
	r.proc["n1"].stop(syscall.SIGTERM)
	return r, sender
}
