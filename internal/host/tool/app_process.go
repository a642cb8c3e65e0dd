package tool

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"

	"postrider/agent"
	"postrider/internal/host/subprocess"
	"postrider/internal/retry"
)

const (
	metaApp  = "postrider/app"
	metaCall = "postrider/call"

	// maxStartupLines limits the lines of stderr that the error of a failed start quotes.
	maxStartupLines = 20
)

// ErrNoApp means that a program runs, but does not speak the app protocol.
var ErrNoApp = errors.New("the program is not an app")

// AppProcess is one process of an app in the role of a stdio MCP server. Unlike other servers, it is never restarted, so
// its declarations apply to every call that it gets. It also keeps track of the functions that are still running.
//
//	StartApp ── Acquire, Call, Release … ── Retire ── last Release and last response ── stdin is closed ── Done
type AppProcess struct {
	ServerName string            // the name in serverInfo
	Meta       json.RawMessage   // postrider/app in the result of initialize
	Tools      []json.RawMessage // the entries of tools/list

	server  *server
	session *session
	link    *process
	onStart func(pid int)

	logExceptions bool

	mu          sync.Mutex
	users       int
	running     map[string]*function // keyed by idempotency key
	idle        chan struct{}        // signalled when users or running shrinks
	startup     []string             // the last output before the declarations were read
	connected   bool
	terminating bool
}

// function is a call that was sent and has no response yet.
type function struct {
	tool     string
	attempt  context.Context       // ends with the attempt's timeout
	onResult func(json.RawMessage) // receives the result if the function succeeds; may be nil; see Running
}

// StartApp starts command with sh -c and reads its declarations. onStart receives the ID of the process. o must come
// from Share. The caller must call Retire and wait for Done, or call Close.
func StartApp(ctx context.Context, name, command string, o Options, onStart func(pid int)) (*AppProcess, error) {
	p := &AppProcess{onStart: onStart, running: map[string]*function{}, idle: make(chan struct{}, 1)}
	p.logExceptions = o.LogExceptions
	p.server = newServer(serverConfig{name: name, command: command}, o)
	p.server.app, p.server.log = p, o.Logger.With("app", name)
	p.server.env = append(withoutVariables(subprocess.ShellCommand(command).Env, o.HiddenEnv), p.server.serverMarker)
	p.session, _ = p.server.session()

	var err error
	select {
	case <-p.session.established:
		if err = p.connect(); err == nil {
			return p, nil
		}
	case <-p.session.ended:
		err = p.session.cause
	case <-ctx.Done():
		err = context.Cause(ctx)
	}

	p.server.abort()
	p.Close(ctx)
	return nil, p.startError(err)
}

// connect reads the result of the handshake, and logs the output that was held back until then.
func (p *AppProcess) connect() (err error) {
	result := p.session.client.InitializeResult()
	if result.ServerInfo != nil {
		p.ServerName = result.ServerInfo.Name
	}

	meta, ok := result.Meta[metaApp]
	if !ok {
		return fmt.Errorf("%w: it is a plain MCP server, which belongs in the file of --mcp-config", ErrNoApp)
	}
	if p.Meta, err = json.Marshal(meta); err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, line := range p.startup {
		p.server.log.Info("output of an app's tool process", "text", line)
	}
	p.connected, p.startup = true, nil
	return nil
}

// keepStartupLine holds back a line of output until the process has started, and reports whether it did. So a failed
// start is logged once, however often it is retried.
func (p *AppProcess) keepStartupLine(line string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.connected {
		p.startup = append(p.startup[max(len(p.startup)-maxStartupLines+1, 0):], line)
	}
	return !p.connected
}

// StartError is the error of StartApp.
type StartError struct {
	Err    error
	Output []string // the last lines that the process has written
}

// Error has the last line of output that is not part of a stack trace, and the file and line from that trace.
func (e *StartError) Error() string {
	for i, line := range slices.Backward(e.Output) {
		if !crashDetail.MatchString(line) {
			return e.Err.Error() + ": " + line + crashLocation(e.Output[:i], e.Output[i+1:])
		}
	}
	return e.Err.Error()
}

var (
	// sourceLine matches a frame of Python or Node.js, and the heading of the code that Node.js quotes.
	sourceLine  = regexp.MustCompile(`^(?:\s+File "|(?:\s+at .*?)?(?:file://)?/)(.+\.(?:py|[cm]?[jt]s))(?:", line |:)(\d+)`)
	libraryPath = regexp.MustCompile(`/(lib(64)?/python[\d.]*|site-packages|node_modules|postrider/(_|lib/)[a-z]+)/`)
)

// crashLocation returns " (at FILE:LINE)" for the innermost frame outside the libraries, or "". It takes the lines before
// and after the message of an exception.
func crashLocation(before, after []string) string {
	var trace []string
	for _, line := range slices.Backward(before) {
		if !crashDetail.MatchString(line) {
			break
		}
		trace = append(trace, line)
	}
	if n := len(before); n >= 3 && len(after) > 0 { // Node.js writes the heading, the code and a caret
		trace = append(trace, before[n-3])
	}

	for _, line := range append(trace, after...) {
		if m := sourceLine.FindStringSubmatch(line); m != nil && !libraryPath.MatchString(line) {
			return fmt.Sprintf(" (at %s:%s)", path.Base(m[1]), m[2])
		}
	}
	return ""
}

func (e *StartError) Unwrap() error { return e.Err }

// ErrorDetail returns the output, which the executor stores with the runs that wait for the app.
func (e *StartError) ErrorDetail() string { return strings.Join(e.Output, "\n") }

func (p *AppProcess) startError(err error) error {
	child := p.session.child
	_, exited := errors.AsType[*exitError](err)
	refusal, refused := errors.AsType[*jsonrpc.Error](err)
	switch {
	case errors.Is(err, errAgentReply):
		err = errAgentReply
	case exited && child.Err == nil:
		err = fmt.Errorf("%w: it exited without an answer", ErrNoApp)
	case exited:
		err = fmt.Errorf("the program failed before it declared anything (%s)", child.Status())
	case refused:
		err = fmt.Errorf("the program refused to declare itself: %s", excerpt(refusal.Message, maxExcerpt))
	}
	return &StartError{Err: err, Output: slices.Clone(p.startup)}
}

var errAgentReply = fmt.Errorf("%w: it answers like a raw agent, which belongs in --agent NAME=exec:COMMAND", ErrNoApp)

// agentReplyID returns the ID of a line that may be a reply in the agent protocol, or "".
func agentReplyID(line []byte) string {
	var fields map[string]json.RawMessage
	if json.Unmarshal(line, &fields) != nil || fields["jsonrpc"] != nil {
		return ""
	}
	return strings.Trim(string(fields["id"]), `"`)
}

// Usable reports whether the process takes calls.
func (p *AppProcess) Usable() bool {
	return !retry.Closed(p.session.ended) && !p.session.child.HasExited()
}

// Acquire keeps a usable process from being stopped until Release, and reports whether it is usable. It retires a process
// that has run out of descriptors or memory.
func (p *AppProcess) Acquire() bool {
	p.session.retireIfExhausted()

	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.Usable() {
		return false
	}
	p.users++
	return true
}

// Release undoes a successful Acquire.
func (p *AppProcess) Release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.users--
	p.signalIdle()
}

func (p *AppProcess) signalIdle() {
	select {
	case p.idle <- struct{}{}:
	default:
	}
}

// CheckAlive returns an error unless the process answers. A silent process is retired, unless a function is running.
// A recent response is no substitute, because the process may exit or hang right after a function.
func (p *AppProcess) CheckAlive(ctx context.Context) error {
	if !p.session.noPing.Load() && p.link.answersPromptly(ctx) {
		return nil
	}
	return p.session.checkAlive(ctx)
}

// CallDeferred performs a call in a process that the caller has acquired. If another call has exhausted the process since
// then, the error is an outage.
func (p *AppProcess) CallDeferred(ctx context.Context, r agent.ToolRequest) (int, loader, error) {
	s, c := p.server, p.session
	args, err := objectArgs(r.Args)
	if err != nil {
		return 0, nil, failedf("the arguments of %s must be a JSON object", r.Tool)
	}
	if c.retireIfExhausted() {
		return 0, nil, s.outage(errRetired, 0)
	}
	if err := s.recordFunction(ctx, r.Key, c.child.Group(s.serverMarker)); err != nil {
		return 0, nil, err
	}

	p.mu.Lock()
	p.running[r.Key] = &function{tool: r.Tool, attempt: ctx}
	p.mu.Unlock()

	x := &exchange{method: methodCall, onReply: func(reply *jsonrpc.Response) { p.finish(r.Key, reply) }}
	result, err := c.send(ctx, x, r.Idempotent, func(ctx context.Context) error {
		return p.link.request(ctx, x, functionParams(r, args))
	})
	switch {
	case !x.sent.Load():
		p.finish(r.Key, nil)
		return 0, nil, err
	case err != nil: // an app reports every certain failure with isError
		return 0, nil, &agent.UncertainError{Err: err}
	}

	return result.deferredStructured(func(raw []byte) (_, _ json.RawMessage, _ error) {
		value, structured, err := p.result(r.Tool, raw)
		p.logException(r, err)
		return value, structured, err
	})
}

// logException logs why a function has left the outcome of an attempt unknown. The first line of an SDK's error has the
// type, the place and the text of the exception.
func (p *AppProcess) logException(r agent.ToolRequest, err error) {
	if _, uncertain := errors.AsType[*agent.UncertainError](err); uncertain && p.logExceptions {
		line, _, _ := strings.Cut(err.Error(), "\n")
		p.server.log.Warn("a tool has failed unexpectedly", "tenant", r.Tenant, "run", r.Run, "tool", r.Tool,
			"call", r.Key, "err", excerpt(line, maxExcerpt))
	}
}

// result is callResult for a function. Only a failure has structured content, which describes it to the SDK. The failure
// of SERVER.TOOL comes from an MCP server, and may be a lost answer.
func (p *AppProcess) result(tool string, raw []byte) (result, structured json.RawMessage, err error) {
	if result, err = callResult(raw, p.server.maxResult); err != nil {
		p.session.noteFailure(raw)
	}
	if failure, ok := errors.AsType[*reportedError](err); ok {
		if strings.Contains(tool, ".") {
			if lost, ok := errors.AsType[*agent.UncertainError](reportedOutcome(err)); ok {
				return nil, nil, lost
			}
		}
		return nil, structuredContent(raw), failed(failure.final, errors.New(failure.exact))
	}
	if err != nil {
		return nil, nil, &agent.UncertainError{Err: err}
	}
	return result, nil, nil
}

// finish notes that a function has returned, or was never called.
func (p *AppProcess) finish(key string, reply *jsonrpc.Response) {
	p.mu.Lock()
	defer p.mu.Unlock()

	f := p.running[key]
	if f == nil {
		return
	}
	if reply != nil && f.attempt.Err() != nil && !p.terminating {
		result, _, err := p.result(f.tool, reply.Result)
		p.server.log.Warn("a function has returned after its timeout", "call", key, "succeeded", err == nil)
		if err == nil && f.onResult != nil {
			f.onResult(result)
		}
	}

	p.server.forgetFunction(key)
	delete(p.running, key)
	p.signalIdle()
}

// Running returns the ID of the process if the function of a call is still running in it, and otherwise 0. If that
// function then succeeds, onResult receives its result before Running returns 0. onResult may be nil.
func (p *AppProcess) Running(key string, onResult func(json.RawMessage)) (pid int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	f := p.running[key]
	if f == nil || retry.Closed(p.session.released) {
		return 0
	}
	f.onResult = onResult
	return p.session.child.PID
}

// Functions returns the number of functions that are running.
func (p *AppProcess) Functions() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.running)
}

// TimedOut returns the tool of each function that is still running after its attempt has ended.
func (p *AppProcess) TimedOut() (tools []string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, f := range p.running {
		if f.attempt.Err() != nil && !p.Done() {
			tools = append(tools, f.tool)
		}
	}
	return tools
}

// drain waits until nothing needs the process, whose session has ended. Only Close or an exit cuts that short.
func (p *AppProcess) drain(c *session) {
	for {
		p.mu.Lock()
		inUse, running, terminating := p.users > 0, len(p.running) > 0, p.terminating
		p.mu.Unlock()

		switch {
		case inUse:
		case !running:
			return
		case terminating:
			c.child.Kill(p.server.killCtx)
			return
		}

		select {
		case <-p.idle:
		case <-c.child.Done:
			return
		case <-p.server.ctx.Done():
			return
		}
	}
}

var errRetired = errors.New("the process was replaced")

// Retire stops the process once it is no longer in use and its functions have returned. It does not wait.
func (p *AppProcess) Retire() { p.server.end(p.session, errRetired) }

// Terminate is Retire, but does not let the functions return that have timed out.
func (p *AppProcess) Terminate() {
	p.Retire()

	p.mu.Lock()
	defer p.mu.Unlock()
	p.terminating = true
	p.signalIdle()
}

// Terminating reports whether Terminate was called.
func (p *AppProcess) Terminating() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.terminating
}

// Done reports whether the process and its group have ended.
func (p *AppProcess) Done() bool { return retry.Closed(p.session.released) }

// Close stops the process even if functions are running, and waits for it. If ctx ends first, the process is killed.
func (p *AppProcess) Close(ctx context.Context) { _ = p.server.Close(ctx) } // never fails
