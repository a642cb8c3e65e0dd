//go:build sdk && linux

package sdktest

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// engine is a running Postrider, DBOS or Restate, with a Python workflow of ten operations.
type engine struct {
	commands []*exec.Cmd // the first one writes to the disk

	// run starts a workflow, and returns when one has ended. Any goroutine may call it.
	run  func() error
	stop func()
}

// starter starts an engine on new data. It calls prepare with the command that writes to the disk.
type starter func(b *testing.B, prepare func(*exec.Cmd)) engine

func (s stack) engine(workflow string, env ...string) starter {
	return func(b *testing.B, prepare func(*exec.Cmd)) engine {
		p := s.newProject(b, python)
		n := p.newNode("serve", "--no-relay", "--share-results", workflow, "--app", p.program("bench"))
		n.prepare, n.env = prepare, env
		n.start()

		client := newClient(b)
		run := func() error { return n.completeWorkflow(client, workflow) }
		return engine{[]*exec.Cmd{n.cmd}, run, func() { n.stop(syscall.SIGTERM) }}
	}
}

// completeWorkflow starts a workflow of ten operations, and waits for its result.
func (n *node) completeWorkflow(c *client, workflow string) error {
	url := "http://" + n.addr + "/v1" + runPath(workflow, rand.Text())
	if _, err := c.post(url+"/inputs?type=start", "10"); err != nil {
		return err
	}

	text, err := c.get(url + "/result?wait=1m")
	if err != nil {
		return err
	}

	var outcome struct{ Result int }
	if json.Unmarshal([]byte(text), &outcome) != nil || outcome.Result != 10 {
		return fmt.Errorf("the workflow has the outcome %s, want the result 10", text)
	}
	return nil
}

// peers is the Python of an environment that has DBOS and the SDK of Restate.
type peers string

func peerFile(name string) string { return filepath.Join(repository, "internal/test/peerbench", name) }

func installPeers(b *testing.B) peers {
	requirements, err := os.ReadFile(peerFile("requirements.txt"))
	must(b, err)
	version, err := exec.CommandContext(b.Context(), "python3", "-VV").Output()
	must(b, err)

	dir := benchtest.Install(b, fmt.Sprintf("python-%.8x", sha256.Sum256(append(version, requirements...))),
		[]string{"python3", "-m", "venv", "."},
		[]string{"bin/python", "-m", "pip", "install", "-r", peerFile("requirements.txt")})
	return peers(filepath.Join(dir, "bin/python"))
}

func (p peers) dbos(b *testing.B, prepare func(*exec.Cmd)) engine {
	cmd := benchtest.PeerCommand(b, string(p), peerFile("dbos_app.py"))
	prepare(cmd)
	requests, err := cmd.StdinPipe()
	must(b, err)
	results, err := cmd.StdoutPipe()
	must(b, err)

	var reading sync.Mutex
	return startPeer(b, func() (result string, err error) {
		timeout := time.AfterFunc(testkit.Timeout, func() { results.Close() })
		defer timeout.Stop()
		fmt.Fprintln(requests)

		reading.Lock()
		defer reading.Unlock()
		_, err = fmt.Fscanln(results, &result)
		return result, err
	}, cmd)
}

// restate runs Restate with its app on a server, which is hypercorn or granian.
func (p peers) restate(appServer string) starter {
	return func(b *testing.B, prepare func(*exec.Cmd)) engine { return p.startRestate(b, appServer, prepare) }
}

func (p peers) startRestate(b *testing.B, appServer string, prepare func(*exec.Cmd)) engine {
	server, service := benchtest.NewRestate(b), mqtttest.Port(b)
	prepare(server.Cmd)

	client := newClient(b)
	run := func() (string, error) { return client.post(server.Ingress+"/ten/"+rand.Text()+"/run", "") }
	app := benchtest.PeerCommand(b, string(p), "-B", peerFile("restate_app.py"), appServer, service)
	e := startPeer(b, run, server.Cmd, app)

	server.Register(b, service)
	testkit.Eventually(b, "Restate runs a workflow", func() bool { return e.run() == nil })
	return e
}

func startPeer(b *testing.B, run func() (result string, err error), commands ...*exec.Cmd) engine {
	var log testkit.Log
	var e engine
	e.run = func() error {
		result, err := run()
		if err == nil && result != "10" {
			return fmt.Errorf("the workflow has returned %q, want 10", result)
		}
		return err
	}
	e.stop = sync.OnceFunc(func() {
		for _, cmd := range e.commands {
			for _, pid := range withDescendants(b, cmd.Process.Pid) { // Granian has a worker process
				_ = syscall.Kill(pid, syscall.SIGKILL) // fails if it has ended
			}
			_ = cmd.Wait()
		}
		if b.Failed() {
			b.Log(log.String())
		}
	})
	b.Cleanup(e.stop)

	for _, cmd := range commands {
		cmd.Stderr = &log
		must(b, cmd.Start())
		e.commands = append(e.commands, cmd)
	}
	return e
}
