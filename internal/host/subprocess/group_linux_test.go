package subprocess

import (
	"bufio"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

const testMarker = "MARKER=1"

// startGated starts a command behind its gate. The channel is closed at the command's first line of output.
func startGated(t *testing.T, command string) (*Process, <-chan struct{}) {
	t.Helper()
	cmd := GatedShellCommand(command)
	cmd.Env = append(cmd.Env, testMarker)

	printed := make(chan struct{})
	p, err := Start(cmd, Options{
		ReadStdout: func(r io.Reader) {
			_, _ = bufio.NewReader(r).ReadString('\n')
			close(printed)
		},
		ReadStderr: func(io.Reader) {},
	})
	testkit.Must(t, err)
	return p, printed
}

// startGroup returns a group whose only process ignores SIGTERM. Unless it is to be the leader, the leader has exited.
func startGroup(t *testing.T, leader bool) Group {
	t.Helper()
	command := "trap '' TERM; sleep 180 & echo"
	if leader {
		command = "trap '' TERM; echo; exec sleep 180"
	}

	p, printed := startGated(t, command)
	g := p.Group(testMarker)
	t.Cleanup(func() {
		if g.Running() {
			_ = syscall.Kill(-g.ID, syscall.SIGKILL)
		}
		<-p.Done
	})

	_, _ = io.WriteString(p.Stdin, "\n")
	testkit.Receive(t, "the output", printed)
	if !leader {
		testkit.Receive(t, "the leader's exit", p.Exited)
	}
	return g
}

// initStarted returns the earliest time at which a group of this PID namespace can have been seen.
func initStarted() int64 {
	s, _ := readStat(1)
	return s.started
}

func TestStopEndsAnIdentifiedGroup(t *testing.T) {
	for name, change := range map[string]func(*Group){
		"by its marker":     func(g *Group) { g.Seen = initStarted() },
		"by its start time": func(g *Group) { g.Seen, g.Marker = processClock(), "" },
	} {
		t.Run(name, func(t *testing.T) {
			g := startGroup(t, false)
			recorded := g
			change(&recorded)

			if err := recorded.Stop(t.Context(), time.Millisecond); err != nil || g.Running() {
				t.Errorf("Stop: %v; running: %t", err, g.Running())
			}
		})
	}
}

// Each record stands for an earlier group that had the same ID as the running one.
func TestStopSparesAReusedID(t *testing.T) {
	for name, c := range map[string]struct {
		leader bool
		change func(*Group)
		want   error
	}{
		"newer leader":    {true, func(g *Group) { g.Seen = initStarted() }, nil},
		"newer PID 1":     {false, func(g *Group) { g.Seen = initStarted() - 1 }, nil},
		"another boot":    {true, func(g *Group) { g.Boot += "0" }, nil},
		"another session": {false, func(g *Group) { g.Session++ }, nil},
		"newer member":    {false, func(g *Group) { g.Seen, g.Marker = initStarted(), "MARKER=2" }, errUnidentified},
	} {
		t.Run(name, func(t *testing.T) {
			g := startGroup(t, c.leader)
			earlier := g
			c.change(&earlier)

			if err := earlier.Stop(t.Context(), time.Millisecond); !errors.Is(err, c.want) || !g.Running() {
				t.Errorf("Stop: %v, want %v; running: %t", err, c.want, g.Running())
			}
		})
	}
}

// An operator must not be told to end the group of a server that the running node uses.
func TestOnlyAServerWithALeaderIsAlive(t *testing.T) {
	for _, leader := range []bool{true, false} {
		g := startGroup(t, leader)
		if got := (&GroupFile{Group: g, Server: true}).HasLiveServer(); got != leader {
			t.Errorf("has a leader: %t, but is alive: %t", leader, got)
		}
		if (&GroupFile{Group: g}).HasLiveServer() {
			t.Error("a program counts as a server")
		}
	}
}

func TestGatedCommandDoesNotRunWithoutItsLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ran")
	p, _ := startGated(t, "touch '"+path+"'")
	_ = p.Stdin.Close()
	testkit.Receive(t, "the exit", p.Done)

	if _, err := os.Stat(path); err == nil {
		t.Error("the command has run")
	}
}
