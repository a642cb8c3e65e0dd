package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/testkit"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"postrider": main})
}

// TestScript runs the real main by the scripts in testdata/script. Beyond testscript's own they have these commands:
//
//	exits CODE CMD…          CMD ends with this code and leaves one line, and at most one hint, on stderr after the log; nothing on stdout
//	eventually RE CMD…       repeats CMD until it succeeds with RE in its output
//	free NAME                $NAME is 127.0.0.1 and a port to listen on, which nobody else is given
//	taken NAME               $NAME is 127.0.0.1 and a port that is taken until the script ends
//	foreign FILE             makes an SQLite database that is not Postrider's
//	newer FILE               makes FILE the work of a later version
//	sql FILE STATEMENT       changes a database that no process runs on
//	fetch CODE RE URL [JSON [HEADER…]]
//	                         repeats a GET of URL, or a POST of JSON, until it answers CODE with RE in its
//	                         body, which is $WORK/body then; JSON '' is none, a HEADER is 'Name: value'
//	publish ADDR TOPIC PAYLOAD
//	                         sends a message to the broker at ADDR, which acknowledges it
//	terminate                sends SIGTERM to all background commands
//	signal STOP|CONT         sends them that
func TestScript(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			agents, err := filepath.Abs("testdata/agents")
			env.Setenv("AGENTS", agents)
			env.Values["t"] = env.T()
			env.Setenv("POSTRIDER_LISTEN", "127.0.0.1:0") // several run at once
			env.Setenv("GORACE", "atexit_sleep_ms=0")     // else every command takes a second to end
			return err
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"exits": exits, "eventually": eventually, "free": free, "taken": taken, "foreign": foreign, "newer": newer, "fetch": fetch, "publish": publish, "terminate": terminate,
			"signal": func(ts *testscript.TestScript, _ bool, args []string) {
				signalAll(ts, map[string]syscall.Signal{"STOP": syscall.SIGSTOP, "CONT": syscall.SIGCONT}[args[0]])
			},
			"sql": func(ts *testscript.TestScript, _ bool, args []string) { alter(ts, args[0], args[1]) },
		},
	})
}

var errorLines = regexp.MustCompile(`^(time=[^\n]+\n)*postrider: [^\n]+\n(hint: [^\n]+\n)?$`) // after the log

func exits(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	code := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Check(err)
		}
		code = exit.ExitCode()
	}
	stdout, stderr := ts.ReadFile("stdout"), ts.ReadFile("stderr")
	switch {
	case code != want:
		ts.Fatalf("exit code %d, not %d", code, want)
	case code == 0:
	case stdout != "":
		ts.Fatalf("a command that failed wrote to stdout: %q", stdout)
	case !errorLines.MatchString(stderr):
		ts.Fatalf("not one line and at most one hint: %q", stderr)
	}
}

func free(ts *testscript.TestScript, _ bool, args []string) {
	ts.Setenv(args[0], mqtttest.Port(ts.Value("t").(testing.TB)))
}

func taken(ts *testscript.TestScript, _ bool, args []string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ts.Check(err)
	ts.Defer(func() { l.Close() })
	ts.Setenv(args[0], l.Addr().String())
}

func foreign(ts *testscript.TestScript, _ bool, args []string) {
	alter(ts, args[0], "CREATE TABLE theirs (x)")
}

func newer(ts *testscript.TestScript, _ bool, args []string) {
	alter(ts, args[0], "PRAGMA user_version = 1000")
}

func alter(ts *testscript.TestScript, file, statement string) {
	db, err := sql.Open("sqlite", ts.MkAbs(file))
	ts.Check(err)
	_, err = db.Exec(statement)
	ts.Check(errors.Join(err, db.Close()))
}

func publish(ts *testscript.TestScript, _ bool, args []string) {
	c, err := mqtt.Dial(context.Background(), mqtt.Options{Broker: args[0], ClientID: "publish-" + filepath.Base(ts.Getenv("WORK"))})
	ts.Check(err)
	defer c.Close()
	d := c.Publish(args[1], false, []byte(args[2]))
	testkit.Receive(&scriptT{ts: ts}, "PUBACK for "+args[1], d.Done())
	ts.Check(d.Error())
}

func terminate(ts *testscript.TestScript, _ bool, _ []string) { signalAll(ts, syscall.SIGTERM) }

func signalAll(ts *testscript.TestScript, s syscall.Signal) {
	for _, c := range ts.BackgroundCmds() {
		ts.Check(c.Process.Signal(s))
	}
}

// scriptT lets testkit's waits fail a script. last describes the latest attempt.
type scriptT struct {
	ts   *testscript.TestScript
	last string
}

func (*scriptT) Helper() {}

func (t *scriptT) Fatalf(format string, args ...any) {
	t.ts.Fatalf("%s; last attempt: %s", fmt.Sprintf(format, args...), t.last)
}

func eventually(ts *testscript.TestScript, _ bool, args []string) {
	want, err := regexp.Compile(args[0])
	ts.Check(err)
	t := &scriptT{ts: ts}
	// Each attempt starts a process, so poll slowly enough to leave the processor to the others.
	testkit.EventuallyEvery(t, 50*time.Millisecond, args[0], func() bool {
		err := ts.Exec(args[1], args[2:]...)
		t.last = fmt.Sprint(err)
		return err == nil && want.MatchString(ts.ReadFile("stdout"))
	})
}

func fetch(ts *testscript.TestScript, _ bool, args []string) {
	want, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	t := &scriptT{ts: ts}
	testkit.Eventually(t, "status "+args[0]+" with "+args[1], func() bool {
		status, body, err := testkit.Fetch(context.Background(), args[2], args[3:]...)
		t.last = fmt.Sprintf("%d %s, error %v", status, body, err)
		ts.Check(os.WriteFile(ts.MkAbs("body"), body, 0o644))
		return err == nil && strconv.Itoa(status) == args[0] && want.Match(body)
	})
}
