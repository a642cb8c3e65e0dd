package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"postrider/internal/mqtt"
	"postrider/internal/test/apptest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){
		"postrider": main,
		"fakeapp":   func() { os.Exit(apptest.Main(os.Args[1])) },
	})
}

// TestScript runs the scripts in testdata/script against the real main function. In addition to testscript's built-in
// commands, the scripts can use these:
//
//	exits CODE CMD…          expects CMD to exit with CODE. Unless CODE is 0, stdout must be empty, and stderr must have
//	                         one error line and at most one hint after any log lines.
//	eventually RE CMD…       repeats CMD until it succeeds and its stdout matches RE
//	free NAME                sets $NAME to 127.0.0.1 and a free port that no other test will get
//	taken NAME               sets $NAME to 127.0.0.1 and a port that stays in use until the script ends
//	foreign FILE             creates an SQLite database that is not a Postrider database
//	newer FILE               marks FILE as written by a later version
//	sql FILE STATEMENT       executes STATEMENT on a database that no process is using
//	damage FILE TABLE PERCENT
//	                         zeroes the leaf page at that position in a table, in a database that no process is using
//	fetch CODE RE URL [JSON [HEADER…]]
//	                         repeats a GET of URL, or a POST of JSON, until the status is CODE and the body matches RE.
//	                         The body is saved in $WORK/body. JSON '' sends a GET. A HEADER is 'Name: value'.
//	httpagent ADDR           serves an HTTP agent until the script ends. It sets the state "served", and drops the
//	                         connection for an input of type crash.
//	publish ADDR TOPIC PAYLOAD
//	                         publishes a message to the broker at ADDR and waits for the acknowledgement
//	retained ADDR TOPIC      prints the retained message of a topic at the broker at ADDR, and waits if there is none
//	terminate                sends SIGTERM to all background commands
//	signal STOP|CONT|HUP     sends that signal to all background commands
func TestScript(t *testing.T) {
	goCache, err := exec.Command("go", "env", "GOCACHE").Output() // a script has no home directory, but one compiles an agent
	if err != nil {
		t.Fatal(err)
	}

	// Under nohup, commands would inherit an ignored SIGHUP. A signal with a handler is reset to its default instead.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}

	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			agents, err := filepath.Abs("testdata/agents")
			env.Setenv("AGENTS", agents)
			env.Setenv("GOCACHE", strings.TrimSpace(string(goCache)))
			env.Setenv("GOFLAGS", os.Getenv("GOFLAGS")) // with other build flags, the cache would not apply
			env.Setenv("GOGC", os.Getenv("GOGC"))
			env.Setenv("GOMAXPROCS", os.Getenv("GOMAXPROCS"))
			env.Values["t"] = env.T()
			env.Setenv("POSTRIDER_LISTEN", "127.0.0.1:0") // scripts run in parallel
			env.Setenv("GORACE", "atexit_sleep_ms=0")     // otherwise the race detector delays every exit by a second
			return err
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"exits": exits, "damage": damage, "eventually": eventually, "free": free, "taken": taken, "foreign": foreign, "newer": newer, "fetch": fetch, "publish": publish, "terminate": terminate,
			"signal": func(ts *testscript.TestScript, _ bool, args []string) {
				signals := map[string]syscall.Signal{"STOP": syscall.SIGSTOP, "CONT": syscall.SIGCONT, "HUP": syscall.SIGHUP}
				signalAll(ts, signals[args[0]])
			},
			"closed":    closed,
			"retained":  retained,
			"httpagent": httpAgent,
			"sql":       func(ts *testscript.TestScript, _ bool, args []string) { alter(ts, args[0], args[1]) },
		},
	})
}

// errorLines matches the stderr of a failed command: any log lines, one error line and an optional hint.
var errorLines = regexp.MustCompile(`^(time=[^\n]+\n)*postrider: [^\n]+\n(hint: [^\n]+\n)?$`)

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
		ts.Fatalf("exit code %d, want %d", code, want)
	case code == 0:
	case stdout != "":
		ts.Fatalf("a command that failed wrote to stdout: %q", stdout)
	case !errorLines.MatchString(stderr):
		ts.Fatalf("stderr is %q, want one error line and at most one hint", stderr)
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

// closed waits until nothing listens on an address.
func closed(ts *testscript.TestScript, _ bool, args []string) {
	testkit.Eventually(&scriptT{ts: ts}, args[0]+" is closed", func() bool {
		conn, err := net.Dial("tcp", args[0])
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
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

func damage(ts *testscript.TestScript, _ bool, args []string) {
	percent, err := strconv.Atoi(args[2])
	ts.Check(err)
	ts.Check(testkit.DamagePage(ts.MkAbs(args[0]), testkit.Page{Of: args[1], Type: "leaf", Percent: percent}))
}

func publish(ts *testscript.TestScript, _ bool, args []string) {
	c, err := mqtt.Dial(context.Background(), mqtt.Options{Broker: args[0], ClientID: "publish-" + filepath.Base(ts.Getenv("WORK"))})
	ts.Check(err)
	defer c.Close()
	d := c.Publish(args[1], false, []byte(args[2]))
	testkit.Receive(&scriptT{ts: ts}, "PUBACK for "+args[1], d.Done())
	ts.Check(d.Error())
}

func retained(ts *testscript.TestScript, _ bool, args []string) {
	c, err := mqtt.Observe(context.Background(), mqtt.Options{Broker: args[0], ClientID: "retained-" + filepath.Base(ts.Getenv("WORK"))})
	ts.Check(err)
	defer c.Close()
	ts.Check(c.Subscribe(context.Background(), args[1]))
	fmt.Fprintf(ts.Stdout(), "%s\n", testkit.Receive(&scriptT{ts: ts}, "retained message of "+args[1], c.C()).Payload)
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
