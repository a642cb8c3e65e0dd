package compat

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/test/bintest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// The default database files, which all tests use.
const (
	nodeDB = "postrider.db"
	foldDB = "postrider.fold.db"
)

func TestMain(m *testing.M) { bintest.Main(m) }

// current returns the binary under test: this tree's, or with -pin the last release's.
func current(t testing.TB, dir string) binary {
	t.Helper()
	if *released.Pin {
		return lastRelease(t, dir)
	}
	bintest.TrackSource(t)
	return binary{t, bintest.Path(t), dir}
}

// binary runs one version of postrider in one directory. Its methods split command lines at spaces.
type binary struct {
	t         testing.TB
	path, dir string
}

// command inherits no POSTRIDER_ variables, and finds the scripts of testdata/compat in PATH.
func (b binary) command(ctx context.Context, args []string, env ...string) *exec.Cmd {
	agents, err := filepath.Abs(repoRoot + "/testdata/compat")
	must(b.t, err)
	cmd := exec.CommandContext(ctx, b.path, args...)
	cmd.Dir, cmd.Env = b.dir, append(env, "PATH="+agents+":"+os.Getenv("PATH"), "TMPDIR="+b.dir)
	return cmd
}

type result struct {
	stdout, stderr string
	code           int
}

// try runs a command that may fail.
func (b binary) try(args []string, env ...string) result {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), testkit.Timeout)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := b.command(ctx, args, append(env, "GOMAXPROCS=1", "GOGC=400")...) // cheaper for short commands
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState.ExitCode() < 0 {
		b.t.Fatalf("%s: %v\n%s", args, err, &stderr)
	}
	return result{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// run runs a command that must succeed, and returns its output.
func (b binary) run(line string) string {
	b.t.Helper()
	r := b.try(strings.Fields(line))
	if r.code != 0 {
		b.t.Fatalf("%s: exit code %d\n%s%s", line, r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

// expect runs a command whose output must contain each of want.
func (b binary) expect(line string, want ...string) {
	b.t.Helper()
	out := b.run(line)
	for _, w := range want {
		if !strings.Contains(out, w) {
			b.t.Errorf("%s: no %s in %s", line, w, out)
		}
	}
}

// awaitOutput repeats a command until its output contains want.
func (b binary) awaitOutput(line, want string) {
	b.t.Helper()
	testkit.EventuallyEvery(b.t, 100*time.Millisecond, line+" to print "+want, func() bool {
		return strings.Contains(b.try(strings.Fields(line)).stdout, want)
	})
}

// write creates a file in the binary's directory.
func (b binary) write(name, text string) {
	b.t.Helper()
	writeFile(b.t, filepath.Join(b.dir, name), text)
}

// emit has agent a, which must be agent.sh, commit one step per name, each with an event that has the name as its data.
func (b binary) emit(run string, names ...string) {
	b.t.Helper()
	for _, name := range names {
		b.run(fmt.Sprintf(`send a %s --wait --data {"state":{"last":%[2]q},"events":[{"type":"emitted","data":%[2]q}]}`, run, name))
	}
}

// expectHistory checks which events from emit the fold shows for a run.
func (b binary) expectHistory(run string, want ...string) {
	b.t.Helper()
	if got := emitted(b.run("fold show -o jsonl " + run)); !slices.Equal(got, want) {
		b.t.Errorf("the fold shows %q for %s, want %q", got, run, want)
	}
}

// emitted returns the names of the events from emit in the output of fold show.
func emitted(shown string) (names []string) {
	for _, m := range regexp.MustCompile(`"type":"emitted","data":"(.*?)"`).FindAllStringSubmatch(shown, -1) {
		names = append(names, m[1])
	}
	return names
}

// process is a command that runs in the background.
type process struct {
	t      testing.TB
	cmd    *exec.Cmd
	output testkit.Log
	exited chan struct{}
	url    string // of its HTTP server
}

// background starts a command. The further arguments may contain spaces.
func (b binary) background(line string, more ...string) *process {
	b.t.Helper()
	tuning := []string{"GOMAXPROCS=" + os.Getenv("GOMAXPROCS"), "GOGC=" + os.Getenv("GOGC")} // as make test sets them
	args := append(strings.Fields(line), more...)
	p := &process{t: b.t, cmd: b.command(b.t.Context(), args, tuning...), exited: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = &p.output, &p.output
	must(b.t, p.cmd.Start())
	go func() { p.cmd.Wait(); close(p.exited) }()
	b.t.Cleanup(func() {
		if <-p.exited; b.t.Failed() {
			b.t.Logf("%s:\n%s", line, &p.output)
		}
	})
	return p
}

// start starts serve, dev, relay or fold, and returns when it is ready, connected and subscribed.
func (b binary) start(line string, more ...string) *process {
	b.t.Helper()
	p := b.background(line+" --listen 127.0.0.1:0", more...)
	p.url = "http://" + p.awaitOutput(` http=(\S+)\s`)[1]
	disconnected := regexp.MustCompile(`(?m)^postrider_\w+_connected 0$`)
	p.await("readiness", func() bool {
		res, metrics := p.request("GET /metrics", "")
		if res.StatusCode == http.StatusServiceUnavailable || disconnected.MatchString(metrics) {
			return false
		}

		// A connection counts in the metrics before the broker has answered its subscriptions to control messages.
		res, checks := p.request("GET /readyz", "")
		return res.StatusCode == http.StatusOK && !strings.Contains(checks, "not subscribed")
	})
	return p
}

// await is testkit.Eventually, but fails as soon as the process exits.
func (p *process) await(what string, ok func() bool) {
	p.t.Helper()
	testkit.Eventually(p.t, what, func() bool {
		select {
		case <-p.exited:
			p.t.Fatalf("%s while waiting for: %s", p.cmd.ProcessState, what)
		default:
		}
		return ok()
	})
}

func (p *process) awaitOutput(pattern string) (match []string) {
	p.t.Helper()
	re := regexp.MustCompile(pattern)
	p.await(pattern, func() bool { match = re.FindStringSubmatch(p.output.String()); return match != nil })
	return match
}

// stop sends SIGTERM and expects exit code 0.
func (p *process) stop() {
	p.t.Helper()
	must(p.t, p.cmd.Process.Signal(syscall.SIGTERM))
	if testkit.Receive(p.t, "the process to exit", p.exited); !p.cmd.ProcessState.Success() {
		p.t.Fatalf("%s: %s after SIGTERM", p.cmd, p.cmd.ProcessState)
	}
}

// request is send, but also reads the whole body.
func (p *process) request(route, body string, headers ...string) (*http.Response, string) {
	p.t.Helper()
	res := p.send(route, body, headers...)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(p.t, err)
	return res, string(text)
}

// send sends "METHOD /path" with a JSON body and headers of the form "Name: value". It follows no redirect.
func (p *process) send(route, body string, headers ...string) *http.Response {
	p.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(p.t.Context(), method, p.url+path, strings.NewReader(body))
	must(p.t, err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept-Encoding", "identity")
	for _, h := range headers {
		if name, value, ok := strings.Cut(h, ": "); ok {
			req.Header.Set(name, value)
		}
	}

	client := http.Client{
		Timeout:       testkit.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	res, err := client.Do(req)
	must(p.t, err)
	return res
}

// startBroker returns the address of a new in-process broker.
func startBroker(t *testing.T) string {
	t.Helper()
	broker, err := devbroker.Start("", nil)
	must(t, err)
	t.Cleanup(broker.Close)
	return broker.Addr()
}

// publish sends one message on its own connection, and waits for the PUBACK.
func publish(t testing.TB, broker, topic string, retain bool, payload string) {
	t.Helper()
	c, err := mqtt.Dial(t.Context(), mqtt.Options{Broker: broker, ClientID: "test",
		ConnectTimeout: testkit.Timeout, KeepAlive: testkit.Timeout, PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout})
	must(t, err)
	defer c.Close()
	sent := c.Publish(topic, retain, []byte(payload))
	testkit.Receive(t, "the PUBACK", sent.Done())
	must(t, sent.Error())
}
