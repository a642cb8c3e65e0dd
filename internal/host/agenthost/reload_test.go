package agenthost

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	testkit.Must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o700)))
}

func TestFindSources(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"agent.py", "helper.py", ".#agent.py", "agent.js", "lib/a.mjs", "lib/b.js", "tool", "state.json", "out.log", "data/gen.py", "my app/an agent.py",
		"app/agent.py", "bin/python3", "cmd/main.go", "cmd/go.mod", "cmd/db.json", "cmd/sub/x.go", "cmd/vendor/v.go", "cmd/.git/g.go",
		"shop/postrider/postrider-sdk.json", "shop/postrider/index.js", "shop/postrider/lib/a.js"} {
		writeFile(t, filepath.Join(dir, name), "")
	}
	t.Setenv("HOME", dir)
	t.Setenv("APP", "my app")
	const python, spaces, module = "agent.py,helper.py", "my app/an agent.py", "cmd/go.mod,cmd/main.go,cmd/sub/x.go"
	for command, want := range map[string]string{
		"python3 agent.py": python,
		"./agent.py":       python,
		"python3 -u -X dev agent.py state.json data >>out.log 2>&1": python,
		"A=1 exec env B=2 uv run agent.py":                          python,
		"python3 -m agent":                                          python,
		"python3 -m app.agent":                                      "app/agent.py",
		"bin/python3 app":                                           "app/agent.py",
		"python3 ~/app/agent.py":                                    "app/agent.py",
		"cd app && exec python3 agent.py":                           "app/agent.py",
		"(cd app;python3 agent.py)|tee out.log":                     "app/agent.py",
		`sh -c 'cd app && python3 agent.py'`:                        "app/agent.py",
		`python3 'my app/an agent.py'`:                              spaces,
		`python3 my\ app/an\ agent.py`:                              spaces,
		`python3 "$APP"/"an agent.py"`:                              spaces,
		"node agent.js":                                             "agent.js",
		"node lib/a.mjs":                                            "lib/a.mjs,lib/b.js",
		"node shop":                                                 "shop/postrider/index.js",
		"node agent":                                                "agent.js",
		"./tool data state.json":                                    "tool",
		"sh tool <state.json":                                       "tool",
		"go run ./cmd data":                                         module,
		"go run -C cmd .":                                           module,
		"go run -C=cmd -race .":                                     module,
		"go -C cmd run .":                                           module,
		"cd cmd && go run .":                                        module,
		"go run cmd/main.go":                                        "cmd/main.go",
		"tool state.json":                                           "", // from PATH
		"python3 missing.py":                                        "",
		"python3 -u missing.py state.json":                          "",
		"python3 -m installed state.json":                           "",
		"python3 -c 'import x' state.json":                          "",
		"go run example.com/agent state.json":                       "",
		"bash -ec 'node agent.js'":                                  "agent.js",
		"npm start":                                                 "",
	} {
		got := findSources(dir, splitCommand(command))
		slices.Sort(got)
		if got := strings.ReplaceAll(strings.Join(got, ","), dir+"/", ""); got != want {
			t.Errorf("%s: watches %q, want %q", command, got, want)
		}
	}
}

func TestImportedDirectoriesAreWatched(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"lib/rules.py", "lib/rules.js", "pkg/sub/x.py", "output/generated.py", "output/generated.js"} {
		writeFile(t, filepath.Join(dir, name), "")
	}
	writeFile(t, filepath.Join(dir, "a.py"), "import sys\r\nfrom lib import rules\r\n  import pkg.sub.x\r\nopen('./output/x')")
	writeFile(t, filepath.Join(dir, "a.js"), `const rules = require("./lib/rules"); fs.mkdirSync("./output")`)

	for command, want := range map[string]string{
		"python3 a.py": "a.py,lib/rules.py,pkg/sub/x.py",
		"node a.js":    "a.js,lib/rules.js",
	} {
		if got := strings.ReplaceAll(strings.Join(findSources(dir, splitCommand(command)), ","), dir+"/", ""); got != want {
			t.Errorf("%s: watches %q, want %q", command, got, want)
		}
	}
}

// FuzzSplitCommand checks that any command can be split, and that a quoted word survives unchanged.
func FuzzSplitCommand(f *testing.F) {
	for _, s := range []string{`cd "a b" && exec x\ y 2>&1`, `'`, `"\`, `a\`, "${", "~/\n\xff"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		splitCommand(s)
		quoted := "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
		if got := splitCommand("x " + quoted); len(got) != 1 || !slices.Equal(got[0], []string{"x", s}) {
			t.Errorf("%s: %q", quoted, got)
		}
	})
}

// versioned returns an agent that appends to the file $1, waits until the file $2 exists, and replies with a version.
func versioned(version int) string {
	return fmt.Sprintf(`while read -r line; do echo step >>"$1"; echo in flight; until [ -e "$2" ]; do sleep 0.02; done
		id=${line#'{"id":'}; echo "{\"id\":${id%%%%,*},\"state\":%d}"; done`, version)
}

// reloadFixture hosts version 1 of a versioned agent.
type reloadFixture struct {
	*host
	script, gate string
}

func newReloadFixture(t *testing.T, o ExecOptions) reloadFixture {
	dir := t.TempDir()
	f := reloadFixture{script: filepath.Join(dir, "my agent.sh"), gate: filepath.Join(dir, "gate")}
	writeFile(t, f.script, versioned(1))
	writeFile(t, f.gate, "")
	f.host = newHost(t, fmt.Sprintf("cd '%s' && exec sh 'my agent.sh' data.txt gate", dir), o)
	return f
}

func (f reloadFixture) runs(version string) {
	f.t.Helper()
	if eff, err := f.step("x"); err != nil || string(eff.State) != version {
		f.t.Errorf("version %s replied, want %s: %v", eff.State, version, err)
	}
}

func (f reloadFixture) saveByRename(version int) {
	writeFile(f.t, f.script+".tmp", versioned(version))
	testkit.Must(f.t, os.Rename(f.script+".tmp", f.script))
}

func TestEditedAgentIsReloadedBeforeTheNextStep(t *testing.T) {
	t.Parallel()
	f := newReloadFixture(t, ExecOptions{Reload: true})
	f.runs("1")
	f.runs("1") // the agent has written to its data file
	f.saveByRename(2)
	f.runs("2")

	info, err := os.Stat(f.script)
	testkit.Must(t, err)
	writeFile(t, f.script, versioned(3))
	testkit.Must(t, os.Chtimes(f.script, time.Time{}, info.ModTime()))
	f.runs("3")

	testkit.Must(t, os.Remove(f.script)) // in the middle of a save
	f.runs("3")
	writeFile(t, f.script, versioned(4))
	f.runs("4")
	f.runs("4")
	if f.log.Count("agent code changed; reloading") != 3 || f.log.Count("agent process started") != 4 || f.log.Count("agent process exited") != 3 {
		t.Errorf("want 3 reloads:\n%s", &f.log)
	}
}

func TestAgentIsNotReloadedByDefault(t *testing.T) {
	t.Parallel()
	f := newReloadFixture(t, ExecOptions{})
	f.runs("1")
	f.saveByRename(2)
	f.runs("1")
}

func TestReloadLetsAStepInFlightFinish(t *testing.T) {
	t.Parallel()
	f := newReloadFixture(t, ExecOptions{Reload: true, Procs: 2})
	testkit.Must(t, os.Remove(f.gate))
	done := make(chan struct{}, 2)
	go func() { f.runs("1"); done <- struct{}{} }()
	f.waitLog("in flight", 1)
	f.saveByRename(2)
	go func() { f.runs("2"); done <- struct{}{} }()
	f.waitLog("in flight", 2)
	writeFile(t, f.gate, "")
	for range 2 {
		testkit.Receive(t, "the step to end", done)
	}
	f.runs("2")
	if n := f.log.Count("agent process exited"); n != 1 {
		t.Errorf("%d processes exited, want the outdated one", n)
	}
}

func TestEditWithinOneTimestampIsDetected(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "agent.py")
	bytecode := filepath.Join(filepath.Dir(path), "__pycache__", "agent.cpython-311.pyc")
	writeFile(t, path, "one")
	w := &watcher{commands: [][]string{{"python3", path}}, log: slog.New(slog.DiscardHandler)}
	w.check()
	writeFile(t, bytecode, "one")
	writeFile(t, path, "two")
	w.update(path)
	// Keep the new stamp with the old content, as a file system with coarse times would.
	w.files[path] = fileState{stamp: w.files[path].stamp, recent: true, sum: checksum(bytecode)}
	if first, second := w.check(), w.check(); first != 1 || second != 1 {
		t.Errorf("versions %d and %d, want 1 and 1", first, second)
	}
	if _, err := os.Stat(bytecode); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the outdated bytecode was kept: %v", err)
	}
}

func TestCommandWithoutSourcesIsReported(t *testing.T) {
	t.Parallel()
	h := newHost(t, `while read -r line; do echo '{"id":"t/r/b/1/x"}'; done`, ExecOptions{Reload: true})
	for range 2 {
		if _, err := h.step("x"); err != nil {
			t.Fatal(err)
		}
	}
	if n := h.log.Count("edits are not reloaded"); n != 1 {
		t.Errorf("logged %d times", n)
	}
}
