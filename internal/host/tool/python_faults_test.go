//go:build faults

package tool

import (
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

// installPythonSDK returns the command of the server in testdata/mcp, after it has installed the SDK if necessary.
func installPythonSDK(t *testing.T) (python, script string) {
	root, _ := filepath.Abs("../../..")
	bintest.Install(t, "mcp")
	return filepath.Join(root, ".ci/mcp/venv/bin/python"), filepath.Join(root, "testdata/mcp/server.py")
}

// servePython starts the server over HTTP, and returns its URL.
func servePython(t *testing.T, dir, python, script, mode string) string {
	address, release, err := freeport.Reserve()
	testkit.Must(t, err)
	t.Cleanup(release)
	_, port, _ := strings.Cut(address, ":")

	var out testkit.Log
	cmd := exec.Command(python, script, mode, port)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = dir, &out, &out, subprocess.ProcAttr()
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if t.Failed() {
			t.Log(out.String())
		}
	})

	testkit.Eventually(t, "the server to listen", func() bool { return out.Count("running on") > 0 })
	return "http://" + address + "/mcp"
}

// callStructured is call, followed by the structured content.
func callStructured(t *testing.T, s *server, name, args string) string {
	ready(t, s)
	_, load, err := s.CallDeferred(bounded(t), request(name, args))
	if err != nil {
		return outcome(nil, err)
	}
	result, structured, err := load()
	return outcome(result, err) + " | " + string(structured)
}

func TestPythonMCPSDK(t *testing.T) {
	python, script := installPythonSDK(t)
	for _, mode := range []string{"stdio", "stateful", "stateless", "json"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			settings := map[string]any{"command": python, "args": []string{script, mode}, "cwd": dir}
			if mode != "stdio" {
				settings = map[string]any{"url": servePython(t, dir, python, script, mode)}
			}
			older, _ := loadServer(t, settings)
			settings["protocolVersion"] = latestVersion
			latest, _ := loadServer(t, settings)

			for _, s := range []*server{older, latest} {
				expect(t, outcome(checked(t, s)), "ok: 6 tools: ~")
				for _, c := range [][3]string{
					{"s.alarms", `{"count":0}`, `ok: {"result":[]} | {"result":[]}`},
					{"s.alarms", `{"count":2}`, `ok: {~"content":[~} | {"result":[{"pump":0},{"pump":1}]}`},
					{"s.level", `{"value":3,"divisor":2}`, `ok: {"result":1.5} | {"result":1.5}`},
					{"s.level", `{"value":20,"divisor":1}`, `ok: {~"content":[~} | {"result":20.0}`},
					{"s.note", `{}`, `ok: "all quiet" | `},
					{"s.jam", `{}`, "error: ~the valve is jammed | "},
					{"s.level", `{"value":1,"divisor":0}`, "uncertain: the server hides ~Error executing tool level~"},
					{"s.alarms", `{"count":"many"}`, "error: ~count~"},
				} {
					expect(t, callStructured(t, s, c[0], c[1]), c[2])
				}
			}

			expect(t, callStructured(t, older, "s.count_up", ""), `uncertain: the tool ran, but ~set the server's "protocolVersion"~`)
			expect(t, callStructured(t, latest, "s.count_up", ""), `ok: ~ | {"result":"xxx"}`)

			if mode == "stateful" {
				session := older.current
				expect(t, callStructured(t, older, "s.flush", ""), `ok: ~ | {"result":"flushed"}`)
				count(t, dir, "began", 1)
				if retry.Closed(session.ended) {
					t.Errorf("the session has ended: %v", session.cause)
				}
			}
		})
	}
}
