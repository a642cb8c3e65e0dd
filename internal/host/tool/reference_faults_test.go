//go:build faults

package tool

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/freeport"
	"postrider/internal/host/subprocess"
	"postrider/internal/retry"
	"postrider/internal/test/bintest"
	"postrider/internal/test/testkit"
)

// Never call gzip-file-as-resource here: it fetches a public URL.
func TestReferenceMCPServers(t *testing.T) {
	t.Setenv("CLOUD_KEY", "hunter2")
	bintest.Install(t, "mcp")
	dir, _ := filepath.Abs("../../../.ci/mcp")
	script := func(name string) string {
		return filepath.Join(dir, "node_modules/@modelcontextprotocol", name, "dist/index.js")
	}
	common := func(t *testing.T, s *server) {
		expect(t, outcome(checked(t, s)), "ok: 12 tools: ~s.get-sum~")
		for _, c := range [][3]string{
			{"s.get-sum", `{"a":2,"b":3}`, `ok: "The sum of 2 and 3 is 5."`},
			{"s.get-sum", `{"a":"two"}`, "error: ~validation~"},
			{"s.simulate-research-query", `{"topic":"pumps"}`, "error: ~runs only as an MCP task~"},
			{"s.missing", `{}`, "error: ~has no tool~"},
			{"s.get-tiny-image", `null`, `ok: {"content":[~"type":"image"~`},
			{"s.get-structured-content", `{"location":"Chicago"}`, `ok: {"temperature":~`},
		} {
			ready(t, s)
			expect(t, call(t, s, c[0], c[1]), c[2])
		}
	}
	// interrupt kills the server during a call, after a later call has overtaken it.
	interrupt := func(t *testing.T, s *server, kill func()) {
		done, _ := start(t, s, "s.trigger-long-running-operation", `{"duration":600,"steps":1}`)
		testkit.Eventually(t, "the call to start", func() bool { return s.current.calls.Load() == 1 })
		expect(t, call(t, s, "s.echo", `{"message":"hi"}`), `ok: "Echo: hi"`)
		kill()
		expect(t, testkit.Receive(t, "the call", done), "uncertain: ~")
	}

	t.Run("everything over stdio", func(t *testing.T) {
		pids := t.TempDir()
		s, _ := loadServer(t, map[string]any{"command": "sh", "cwd": pids, "env": map[string]string{"COLOR": "blue"},
			"args": []string{"-c", `echo $$ >>pid; exec node "$0" stdio`, script("server-everything")}})
		common(t, s)
		env := call(t, s, "s.get-env", "")
		expect(t, env, "ok: ~COLOR~blue~")
		noSecret(t, env)
		interrupt(t, s, func() {
			p, _ := os.FindProcess(awaitPID(t, pids, "pid"))
			p.Kill()
		})
		common(t, s)
	})

	t.Run("everything over HTTP", func(t *testing.T) {
		address, release, err := freeport.Reserve()
		testkit.Must(t, err)
		t.Cleanup(release)
		_, port, _ := strings.Cut(address, ":")
		serve := func() (kill func()) {
			var out testkit.Log
			cmd := exec.Command("node", "-r", filepath.Join(dir, "loopback.cjs"), script("server-everything"), "streamableHttp")
			cmd.Env, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = append(minimalEnv(nil), "PORT="+port), &out, &out, subprocess.ProcAttr()
			testkit.Must(t, cmd.Start())
			kill = func() { cmd.Process.Kill(); cmd.Wait() }
			t.Cleanup(kill)
			testkit.Eventually(t, "the server to listen", func() bool { return out.Count("port "+port+"\n") > 0 })
			return kill
		}
		kill := serve()
		s, _ := loadServer(t, map[string]any{"type": "http", "url": "http://127.0.0.1:" + port + "/mcp"})
		common(t, s)
		kill()
		kill = serve() // it answers the old session with 400
		common(t, s)
		interrupt(t, s, func() { kill(); kill = serve() }) // resuming continues until the new process refuses the session
		common(t, s)
		kill()
		expect(t, outcome(nil, s.Ready(bounded(t))), "outage: ~refused")
	})

	t.Run("filesystem", func(t *testing.T) {
		root, _ := filepath.EvalSymlinks(t.TempDir())
		writeFile(t, filepath.Join(root, "a.txt"), "pump 3\n")
		writeFile(t, filepath.Join(root, "large.txt"), strings.Repeat("x", 9<<20))
		s, _ := loadServer(t, map[string]any{"command": "node", "args": []string{script("server-filesystem"), root}})
		s.maxFrame = minFrame
		expect(t, outcome(checked(t, s)), "ok: 14 tools: ~")
		session := s.current
		move := fmt.Sprintf(`{"source":"%s/a.txt","destination":"%[1]s/b.txt"}`, root)
		expect(t, call(t, s, "s.move_file", move), "ok: ~moved~")
		expect(t, call(t, s, "s.move_file", move), "error: ~")
		expect(t, call(t, s, "s.read_text_file", `{"path":"`+root+`/large.txt"}`), "uncertain: the tool ran, but its result exceeds the limit~")
		expect(t, call(t, s, "s.read_text_file", `{"path":"`+root+`/b.txt"}`), `ok: {"content":"pump 3\n"}`)
		if retry.Closed(session.ended) {
			t.Errorf("the session has ended: %v", session.cause)
		}
	})
}
