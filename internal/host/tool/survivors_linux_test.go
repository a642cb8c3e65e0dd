package tool

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"postrider/internal/host/subprocess"
	"postrider/internal/test/testkit"
)

// killNodeDuringCall kills a node once its tool has written the file started in dir, and returns the group files of
// the next node.
func killNodeDuringCall(t *testing.T, dir, started, setting string) *groupFiles {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "POSTRIDER_TEST_PROGRAM=node", "DIR="+filepath.Join(dir, "tools"), setting)
	testkit.Must(t, cmd.Start())
	defer cmd.Wait()
	defer cmd.Process.Kill()

	awaitRecord(t, dir, started)
	return newGroupFiles(filepath.Join(dir, "tools"))
}

func wantSurvivors(t *testing.T, g *groupFiles, want bool) {
	t.Helper()
	if id, err := g.SurvivingGroup("key-1"); err != nil || (id != 0) != want {
		t.Fatalf("SurvivingGroup: %d, %v", id, err)
	}
}

func TestSurvivorsOfAKilledNodeAreStopped(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"exec", "mcp"} {
		dir := t.TempDir()
		child := fmt.Sprintf("cd '%s'; sleep 180 & echo $! >pid; ", dir)
		started, setting := "pid", "COMMAND="+child+"wait"
		if kind == "mcp" {
			config, _ := json.Marshal(map[string]any{"mcpServers": map[string]any{"s": map[string]any{
				"command": "sh", "args": []string{"-c", child + `exec "$0"`, os.Args[0]},
				"env": map[string]string{"POSTRIDER_TEST_PROGRAM": "sdk", "DIR": dir},
			}}})
			started, setting = "slow", "CONFIG="+writeFile(t, filepath.Join(dir, "mcp.json"), string(config))
		}

		g := killNodeDuringCall(t, dir, started, setting)
		g.sweep()
		wantSurvivors(t, g, true)
		expect(t, fmt.Sprint(g.StopSurvivors(bounded(t), "key-1", true)), "it may finish~")
		wantSurvivors(t, g, true)

		expect(t, outcome(nil, g.StopSurvivors(bounded(t), "key-1", false)), "ok: ")
		wantSurvivors(t, g, false)
		awaitExit(t, awaitPID(t, dir, "pid"))

		g.sweptAt = time.Time{}
		g.sweep()
		if files, err := os.ReadDir(g.dir); err != nil || len(files) > 0 {
			t.Errorf("%s: after a sweep, the directory has %v (%v)", kind, files, err)
		}
	}
}

func TestSurvivorsMayFinishOnlyUntilTheirDeadline(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	g := killNodeDuringCall(t, dir, "pid", fmt.Sprintf("COMMAND=sleep 180 & echo $! >'%s/pid'; wait", dir))

	earlier, err := g.surviving("key-1")
	if err != nil || earlier == nil {
		t.Fatal(earlier, err)
	}
	earlier.Deadline = time.Now()
	text, _ := json.Marshal(earlier)
	writeFile(t, g.path("key-1"), string(text))

	expect(t, outcome(nil, g.StopSurvivors(bounded(t), "key-1", true)), "ok: ")
	wantSurvivors(t, g, false)
}

func TestOwnMCPServerIsNoSurvivor(t *testing.T) {
	t.Parallel()
	s, dir, _ := stdioServer(t, "sdk", "")
	s.groupFiles.dir = t.TempDir()

	done, cancel := start(t, s, "s.slow", "")
	awaitRecord(t, dir, "slow")
	cancel()
	expect(t, <-done, "uncertain: ~")

	wantSurvivors(t, s.groupFiles, false)
	wantSurvivors(t, newGroupFiles(s.groupFiles.dir), true)
}

func TestProgramDoesNotRunUnlessItsGroupIsRecorded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	tool := load(t, Options{Specs: []string{"t=exec:echo 1 >'" + dir + "/ran'"}, Dir: filepath.Join(dir, "missing", "tools")})

	expect(t, call(t, tool, "t", ""), "outage: ~record the call's process group~")
	count(t, dir, "ran", 0)
}

// startSleeper returns a process that stands for that of an app.
func startSleeper(t *testing.T) *subprocess.Process {
	t.Helper()
	discard := func(r io.Reader) { _, _ = io.Copy(io.Discard, r) }
	p, err := subprocess.Start(subprocess.ShellCommand("sleep 180"),
		subprocess.Options{ReadStdout: discard, ReadStderr: discard, KillOnExit: true})
	testkit.Must(t, err)
	t.Cleanup(func() { p.Kill(t.Context()) })
	return p
}

func recordFunctions(t *testing.T, g *groupFiles, p *subprocess.Process, keys ...string) {
	t.Helper()
	t.Cleanup(Options{groups: g}.CloseApps)
	for _, key := range keys {
		expect(t, outcome(nil, g.recordFunction(bounded(t), key, p.Group(g.serverMarker))), "ok: ")
	}
}

func TestSurvivingFunctionIsFoundAfterSeveralRestarts(t *testing.T) {
	t.Parallel()
	g := newGroupFiles(t.TempDir())
	recordFunctions(t, g, startSleeper(t), "key-0", "key-1")
	g.forgetFunction("key-0")
	wantSurvivors(t, g, false)

	for range 2 {
		g = newGroupFiles(g.dir)
		wantSurvivors(t, g, true)
		recordFunctions(t, g, startSleeper(t), "key-2", "key-3")
		wantSurvivors(t, g, true)
	}

	expect(t, fmt.Sprint(g.StopSurvivors(bounded(t), "key-1", true)), "it may finish~")
	expect(t, outcome(nil, g.StopSurvivors(bounded(t), "key-1", false)), "ok: ")
	wantSurvivors(t, g, false)
}

func TestSlotsOfEndedFunctionsAreReused(t *testing.T) {
	t.Parallel()
	g, p := newGroupFiles(t.TempDir()), startSleeper(t)
	recordFunctions(t, g, p, "key-1", "key-1")
	g.forgetFunction("key-1")
	wantSurvivors(t, newGroupFiles(g.dir), false)

	recordFunctions(t, g, p, "key-2")
	p.Kill(t.Context())
	g.sweptAt = time.Time{}
	recordFunctions(t, g, startSleeper(t), "key-3")
	if n := len(g.functions.slots); n != 1 {
		t.Errorf("the table has %d slots, want 1", n)
	}
}

func TestFunctionIsRecordedAfterTheDirectoryWasDeleted(t *testing.T) {
	t.Parallel()
	g, p := newGroupFiles(t.TempDir()), startSleeper(t)
	recordFunctions(t, g, p, "key-0")
	expect(t, outcome(nil, os.RemoveAll(g.dir)), "ok: ")

	recordFunctions(t, g, p, "key-1")
	wantSurvivors(t, newGroupFiles(g.dir), true)
}
