//go:build linux

package peerbench

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// The environment of an engine's process.
const (
	engineVariable  = "TEST_ENGINE" // run, call, dbos or restate
	appVariable     = "TEST_RESTATE_APP"
	ingressVariable = "TEST_RESTATE_INGRESS"
)

// profileVariable is the absolute path of a directory, into which each engine's process writes a CPU profile.
const profileVariable = "TEST_PROFILES"

// engine is a copy of this program that has the workflow and its callers, and for Restate also the server. Engines in one
// process would share a heap, and pay for each other's background work.
type engine struct {
	name     string
	pids     []int
	fsyncs   func() float64
	requests io.WriteCloser
	results  *os.File
}

// startEngine starts an engine on new data, and stops it when the benchmark ends.
func startEngine(b *testing.B, name string, slowDisk bool) *engine {
	e := &engine{name: name, fsyncs: func() float64 { return 0 }}
	onDisk := func(cmd *exec.Cmd) {
		if slowDisk {
			benchtest.OnSlowDisk(cmd)
			e.fsyncs = func() float64 { return benchtest.Fsyncs(b, cmd) }
		}
	}

	app := appCommand(b, name)
	if name != "restate" {
		onDisk(app)
		e.startApp(b, app)
		return e
	}

	server, address := benchtest.NewRestate(b), mqtttest.Port(b)
	app.Env = append(app.Env, appVariable+"="+address, ingressVariable+"="+server.Ingress)
	e.startApp(b, app)

	onDisk(server.Cmd)
	e.start(b, server.Cmd)
	b.Cleanup(func() {
		benchtest.Must(b, server.Cmd.Process.Kill())
		_ = server.Cmd.Wait() // the error only reports that the process was killed
	})

	server.Register(b, address)
	testkit.Eventually(b, "Restate runs a workflow", func() bool {
		_, _, err := e.runRound(1, 0)
		return err == nil
	})
	return e
}

func appCommand(b *testing.B, name string) *exec.Cmd {
	self, err := os.Executable()
	benchtest.Must(b, err)

	cmd := benchtest.PeerCommand(b, self, "-test.run=^$", "-test.benchtime=1x", "-test.bench=^BenchmarkReportGoWorkflow$")
	cmd.Env = append(cmd.Env, engineVariable+"="+name, "TMPDIR="+cmd.Dir)
	if dir := os.Getenv(profileVariable); dir != "" {
		file := strings.ReplaceAll(b.Name(), "/", "-") + "-" + name + ".pprof"
		cmd.Args = append(cmd.Args, "-test.cpuprofile="+filepath.Join(dir, file))
	}
	return cmd
}

// startApp starts a process that runs serveRounds. It ends when its stdin is closed.
func (e *engine) startApp(b *testing.B, cmd *exec.Cmd) {
	results, writer, err := os.Pipe()
	benchtest.Must(b, err)
	defer writer.Close()
	e.results = results
	cmd.ExtraFiles = []*os.File{writer}

	e.requests, err = cmd.StdinPipe()
	benchtest.Must(b, err)

	e.start(b, cmd)
	b.Cleanup(func() {
		defer results.Close()
		timeout := time.AfterFunc(testkit.Timeout, func() { _ = cmd.Process.Kill() })
		defer timeout.Stop()

		benchtest.Must(b, errors.Join(e.requests.Close(), cmd.Wait()))
	})
}

func (e *engine) start(b *testing.B, cmd *exec.Cmd) {
	var log testkit.Log
	cmd.Stdout, cmd.Stderr = &log, &log
	benchtest.Must(b, cmd.Start())
	e.pids = append(e.pids, cmd.Process.Pid)

	b.Cleanup(func() {
		if b.Failed() {
			b.Logf("%s: %s", e.name, log.String())
		}
	})
}

// runRound has the engine's process call runCallers.
func (e *engine) runRound(callers int, duration time.Duration) (workflows int64, took time.Duration, err error) {
	if err := e.results.SetReadDeadline(time.Now().Add(duration + testkit.Timeout)); err != nil {
		return 0, 0, err
	}
	if _, err := fmt.Fprintln(e.requests, callers, int64(duration)); err != nil {
		return 0, 0, err
	}

	var failure string
	if _, err := fmt.Fscanf(e.results, "%d %d %q\n", &workflows, &took, &failure); err != nil {
		return 0, 0, fmt.Errorf("read a round of %s: %w", e.name, err)
	}
	if failure != "" {
		return 0, 0, fmt.Errorf("%s: %s", e.name, failure)
	}
	return workflows, took, nil
}

// serveRounds runs in an engine's process. It reads requests from stdin, and writes the results to file descriptor 3,
// because the testing package uses stdout.
func serveRounds(b *testing.B, name string) {
	var workflow func() (int, error)
	var completed int64
	switch name {
	case "dbos":
		p := startPeer(b)
		workflow = p.addTen
		defer func() { p.checkStored(int(completed)*operations, 1) }()
	case "restate":
		workflow = startRestateApp(b, os.Getenv(appVariable), os.Getenv(ingressVariable))
	default:
		workflow = startApp(b, name)
	}

	results := os.NewFile(3, "results")
	for {
		var callers int
		var duration time.Duration
		_, err := fmt.Scanln(&callers, &duration)
		if errors.Is(err, io.EOF) {
			return
		}
		benchtest.Must(b, err)

		workflows, took, err := runCallers(callers, duration, workflow)
		completed += workflows

		var failure string
		if err != nil {
			failure = err.Error()
		}
		_, err = fmt.Fprintf(results, "%d %d %q\n", workflows, took, failure)
		benchtest.Must(b, err)
	}
}

// runCallers lets each caller run one workflow after another until the duration is over, and waits for the last ones.
func runCallers(callers int, duration time.Duration, workflow func() (int, error)) (int64, time.Duration, error) {
	var group errgroup.Group
	var completed atomic.Int64

	begin := time.Now()
	for range callers {
		group.Go(func() error {
			for {
				total, err := workflow()
				if err != nil {
					return err
				}
				if total != operations {
					return fmt.Errorf("a workflow has returned %d", total)
				}

				completed.Add(1)
				if time.Since(begin) >= duration {
					return nil
				}
			}
		})
	}
	err := group.Wait()
	return completed.Load(), time.Since(begin), err
}
