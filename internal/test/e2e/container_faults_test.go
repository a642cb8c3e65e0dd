//go:build faults && linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// containerFiles are the programs in a container. The agent calls the tool that its input names, and keeps the result.
var containerFiles = map[string]string{
	"my agent.py": `#!/usr/bin/env python3
import json, os, sys
for line in sys.stdin:
    step = json.loads(line)
    data = step["input"]["data"]
    calls = [{"id": step["input"]["id"], "tool": data, "args": {}}] if isinstance(data, str) else []
    print(json.dumps({"id": step["id"], "state": [os.environ["LABEL"], data], "calls": calls}), flush=True)
`,
	"orphans.py": `#!/usr/bin/env python3
import ctypes, os, sys
death_signal = ctypes.c_int()
ctypes.CDLL(None).prctl(2, ctypes.byref(death_signal))
assert death_signal.value == 9
assert os.path.exists("node.db.tools/" + os.environ["POSTRIDER_IDEMPOTENCY_KEY"] + ".group")
for _ in range(20):
    if os.fork() == 0:
        os._exit(0)
sys.exit(int(sys.argv[1]))
`,
	"slow.py": `#!/usr/bin/env python3
open("started", "w").close()
print(open("proceed").read())
`,
	"app.py": `#!/usr/bin/env python3
import os
from postrider import App
app = App()
@app.tool
def seed():
    return "seed " + os.environ["PYTHONHASHSEED"]
app.main()
`,
	"server.py": `#!/usr/bin/env python3
import json, sys
for request in map(json.loads, sys.stdin):
    if "id" in request:
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": {
            "protocolVersion": "2025-06-18", "capabilities": {"tools": {}}, "serverInfo": {"name": "s", "version": "1"},
            "tools": [{"name": "hello", "inputSchema": {"type": "object"}}], "content": [{"type": "text", "text": sys.argv[1]}],
        }}), flush=True)
`,
	"mcp.json": `{"mcpServers": {"server": {"command": "./server.py", "args": ["from MCP"]}}}`,
}

// container runs the binary as PID 1 of a new PID namespace, in which neither sh nor env can be executed.
type container struct {
	*testing.T
	dir, db, listen string
}

func newContainer(t *testing.T) *container {
	t.Helper()
	c := &container{T: t, dir: t.TempDir(), listen: mqtttest.Port(t)}
	c.db = filepath.Join(c.dir, "node.db")

	python := strings.TrimSpace(output(t, "python3", "-c", "import sys; print(sys.executable)")) // a shim may need a shell
	err := os.Symlink(python, filepath.Join(c.dir, "python3"))
	for name, text := range containerFiles {
		if err == nil {
			err = os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o755)
		}
	}
	if err != nil {
		t.Fatal(err)
	}

	output(t, binary(t), "sdk", c.dir, "--lang", "python")
	output(t, "mkfifo", filepath.Join(c.dir, "proceed"))
	return c
}

func (c *container) start(args ...string) (*process, *testkit.Log) {
	const setup = `mount -t proc proc /proc; for name in sh env; do mount --bind /dev/null /bin/$name; done; PATH=$PWD; exec "$@"`
	cmd := exec.Command("sh", append([]string{"-ec", setup, "sh", binary(c)}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
	cmd.Env = append(os.Environ(), "POSTRIDER_DB=node.db", "POSTRIDER_LISTEN="+c.listen)

	log := &testkit.Log{}
	cmd.Dir, cmd.Stderr = c.dir, log
	c.Cleanup(func() {
		if c.Failed() {
			c.Log(log)
		}
	})
	return spawnCmd(c, cmd), log
}

func (c *container) serve(more ...string) (*process, *testkit.Log) {
	node, log := c.start(append([]string{"serve", "--no-relay", "--node", "n",
		"--agent", `caller=exec:LABEL="a b" './my agent.py'`}, more...)...)
	testkit.Eventually(c, "the node is healthy", func() bool { return succeeds(c.T, binary(c), "health", "--listen", c.listen) })
	return node, log
}

func (c *container) call(tool string) {
	output(c, binary(c), "send", "caller", "r", "--db", c.db, "--data", fmt.Sprintf("%q", tool))
}

func (c *container) awaitResult(text string) {
	testkit.Eventually(c, "the agent has the result "+text, func() bool {
		state := string(showRun(c.T, binary(c), c.db).State)
		return strings.Contains(state, `"a b"`) && strings.Contains(state, text)
	})
}

func TestNodeAsPID1WithoutAShellRunsProgramsAndReapsOrphans(t *testing.T) {
	t.Parallel()
	c := newContainer(t)
	node, log := c.serve("--tool", `orphans=exec:./orphans.py "122"`, "--app", "./app.py", "--mcp-config", "mcp.json")

	for tool, result := range map[string]string{"orphans": "exit status 122", "seed": "seed 0", "server.hello": "from MCP"} {
		c.call(tool)
		c.awaitResult(result)
	}

	testkit.Eventually(t, "no zombie is left", func() bool {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/root/proc/[0-9]*/stat", node.Process.Pid))
		for _, file := range files {
			if stat, _ := os.ReadFile(file); strings.Contains(string(stat), ") Z ") {
				return false
			}
		}
		return len(files) > 0
	})
	if log.Count("published port does not reach") != 1 {
		t.Error("the log does not explain the loopback address")
	}
}

// Ctrl-C on a terminal signals the foreground process group, and a container runtime signals PID 1.
func TestNodeAsPID1StopsGracefullyUntilASecondSignal(t *testing.T) {
	t.Parallel()
	for want, finish := range []func(*container, *process) error{
		func(c *container, _ *process) error {
			return os.WriteFile(filepath.Join(c.dir, "proceed"), []byte("finished"), 0o600)
		},
		func(_ *container, node *process) error { return node.Process.Signal(syscall.SIGTERM) },
	} {
		c := newContainer(t)
		flags := []string{"--tool", "slow=exec:./slow.py", "--stop-timeout", "10m", "--tool-timeout", "10m"}
		node, log := c.serve(flags...)
		c.call("slow")
		testkit.Eventually(t, "the tool runs", func() bool { _, err := os.Stat(filepath.Join(c.dir, "started")); return err == nil })

		_ = syscall.Kill(-node.Process.Pid, syscall.SIGINT)
		testkit.Eventually(t, "the node waits for the call", func() bool { return log.Count("waiting for a call") > 0 })
		if err := finish(c, node); err != nil {
			t.Fatal(err)
		}
		if testkit.Receive(t, "the exit", node.done); node.ProcessState.ExitCode() != want {
			t.Fatalf("the node ended with %v, want exit code %d", node.ProcessState, want)
		}

		c.serve(flags...)
		if want == 0 {
			c.awaitResult("finished")
			continue
		}
		testkit.Eventually(t, "the call is uncertain", func() bool {
			return strings.Contains(output(t, binary(t), "calls", "ls", "--db", c.db), "uncertain")
		})
	}
}

func TestCommandThatNeedsAMissingShellIsRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	c := newContainer(t)
	const pipeline, want = "./app.py | tee log", `needs a shell for the unquoted "|", but sh is not installed`

	for _, flag := range []string{"--agent=a=exec:", "--tool=t=exec:", "--app="} {
		for code, command := range map[int][]string{3: {"serve", "--no-relay", "--agent", "c=go:counter"}, 1: {"doctor"}} {
			p, log := c.start(append(command, "--node", "n", flag+pipeline)...)
			testkit.Receive(t, "the exit", p.done)

			out := p.stdout.String() + log.String()
			if p.ProcessState.ExitCode() != code || !strings.Contains(out, want) || !strings.Contains(out, "an image that has a shell") {
				t.Errorf("%s %s: %v\n%s", command[0], flag, p.ProcessState, out)
			}
		}
	}
}
