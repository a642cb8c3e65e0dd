package tool

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/agent"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/endpoint"
	"postrider/internal/retry"
)

const (
	// startTimeout limits the handshake and the first list of tools. It is long, because npx may have to download the
	// server.
	startTimeout = 2 * time.Minute

	// pingTimeout limits each liveness check.
	pingTimeout = 5 * time.Second

	stableAfter = 30 * time.Second // a session of this age resets the backoff

	// maxPollDelay limits the time between two requests that ask for the outcome of one call.
	maxPollDelay = 2 * time.Second

	minFrame = 16 << 20 // bytes of one message that are always accepted
)

var errClosed = errors.New("the tool is shut down")

// server performs the calls of one MCP server. It starts a session when it needs one, and shares it between all callers.
type server struct {
	serverConfig
	*groupFiles
	spooler     *spooler
	app         *AppProcess // set if the server is one process of an app
	env         []string    // the whole environment of a stdio server
	httpClient  *httpClient // nil for a stdio server
	secrets     *strings.Replacer
	source      string // the command or URL without secrets
	maxResult   int
	maxFrame    int
	pingTimeout time.Duration
	backoff     retry.Backoff
	log         *slog.Logger
	throttle    *retry.Throttle // outlives the processes of an app

	ctx     context.Context // ends with Close; callers' contexts never control a session
	cancel  context.CancelCauseFunc
	killCtx context.Context // ends when Close may no longer wait for a process to exit
	abort   context.CancelFunc
	tasks   sync.WaitGroup // started only while mu is held and ctx is not done, or by another task

	mu       sync.Mutex
	current  *session // the latest session, which may have ended
	failures int      // consecutive sessions that ended without being useful
	retryAt  time.Time

	// listed and failure are the last list of tools, and why the server cannot be used. DescribeServer returns them.
	listed  []string
	failure error
}

func newServer(c serverConfig, o Options) *server {
	s := &server{
		serverConfig: c, maxResult: o.MaxResult, pingTimeout: pingTimeout, log: o.Logger.With("server", c.name),
		groupFiles: o.groups, spooler: o.spooler, throttle: o.throttle,
		maxFrame: max(minFrame, 4*o.MaxResult), // servers send a result twice, and escape one of the copies
		backoff:  retry.Backoff{Min: 250 * time.Millisecond, Max: 30 * time.Second},
	}
	if c.url != nil {
		s.httpClient = newHTTPClient(c.url, c.secrets...)
		s.secrets, s.source = s.httpClient.secrets, endpoint.Describe(c.url)
	} else {
		s.env = append(append(minimalEnv(o.HiddenEnv), s.serverMarker), c.env...)
		s.secrets = endpoint.SecretHider(&url.URL{}, c.secrets...)
		s.source = agenthost.DescribeProgram(append([]string{expandHome(c.command)}, c.args...), expandHome(c.dir))
	}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.killCtx, s.abort = context.WithCancel(context.Background())
	return s
}

// Ready connects if necessary, and checks that the server answers. Without this check, a server that died earlier would make
// the next call uncertain.
func (s *server) Ready(ctx context.Context) error {
	return s.withSession(ctx, func(c *session, fresh bool) error {
		if fresh {
			return nil
		}
		if c.retireIfExhausted() {
			return errRetired
		}
		return c.checkAlive(ctx)
	})
}

// ListTools returns the server's tools, from the cache unless the list has expired or may have changed.
func (s *server) ListTools(ctx context.Context) ([]agent.ToolInfo, error) {
	list, err := s.toolList(ctx, unexpired)
	return slices.Clone(list.tools), err
}

// UnusableTools returns the tools that ListTools leaves out because they cannot be called, with the reasons.
func (s *server) UnusableTools(ctx context.Context) (map[string]string, error) {
	list, err := s.toolList(ctx, anyAge)
	return maps.Clone(list.unusable), err
}

func (s *server) toolList(ctx context.Context, want freshness) (list toolList, err error) {
	err = s.withSession(ctx, func(c *session, fresh bool) (err error) {
		if fresh {
			want = anyAge
		}
		list, err = c.listTools(ctx, want)
		return err
	})
	return list, err
}

// Check implements Checker.
func (s *server) Check(ctx context.Context) (string, error) {
	tools, err := s.ListTools(ctx)
	if err != nil {
		return "", err
	}
	names := make([]string, len(tools))
	for i, t := range tools {
		names[i] = t.Name
	}
	switch len(names) {
	case 0:
		return "", ErrNoTools
	case 1:
		return "1 tool: " + names[0], nil
	}
	return fmt.Sprintf("%d tools: %s", len(names), strings.Join(names, ", ")), nil
}

// ErrNoTools is returned by Check for an MCP server that works but offers no tools.
var ErrNoTools = errors.New("the server answers, but lists no tools")

// Call implements agent.Tool.
func (s *server) Call(ctx context.Context, r agent.ToolRequest) (json.RawMessage, error) {
	return loadNow(s.CallDeferred(ctx, r))
}

// CallDeferred is Call for the runner, which chooses when to load the result.
func (s *server) CallDeferred(ctx context.Context, r agent.ToolRequest) (int, loader, error) {
	args, err := objectArgs(r.Args)
	if err != nil {
		return 0, nil, err
	}

	var c *session
	var list toolList
	err = s.withSession(ctx, func(current *session, fresh bool) (err error) {
		if !fresh && current.retireIfExhausted() { // another call may have failed since Ready
			return errRetired
		}

		c = current
		list, err = c.findTool(ctx, r.Tool)
		return err
	})
	switch {
	case err != nil:
		return 0, nil, err
	case list.unusable[r.Tool] != "":
		return 0, nil, failedf("the tool %s cannot be called: %s", r.Tool, list.unusable[r.Tool])
	case !list.has(r.Tool): // a server might accept another spelling, which an approval pattern would miss
		return 0, nil, failedf("the MCP server %s has no tool %q", s.name, strings.TrimPrefix(r.Tool, s.name+"."))
	}

	if c.child != nil {
		if err := s.record(ctx, r.Key, c.child.Group(s.serverMarker)); err != nil {
			return 0, nil, err
		}
	}

	result, err := c.call(ctx, r, args)
	if _, uncertain := errors.AsType[*agent.UncertainError](err); !uncertain { // otherwise the server may still be at work
		s.forget(r.Key)
	}
	if err != nil {
		c.noteFailure(nil)
		c.suspectSchema(err)
		return 0, nil, err
	}
	return result.deferredStructured(func(raw []byte) (_, _ json.RawMessage, _ error) {
		result, err := callResult(raw, s.maxResult)
		if err != nil {
			c.noteFailure(raw)
		}
		c.suspectSchema(err)
		if _, reported := errors.AsType[*reportedError](err); err != nil && !reported {
			return nil, nil, err
		}
		return result, structuredContent(raw), reportedOutcome(err)
	})
}

// EndAttempt reports whether no stdio server of this node may still work on a call. Otherwise it ends that server's
// session, which stops the process after the calls in flight.
func (s *server) EndAttempt(key string) bool {
	group, _ := s.surviving(key) // SurvivingGroup reports the error
	if group == nil || group.Marker != s.serverMarker {
		return true
	}

	s.mu.Lock()
	c := s.current
	s.mu.Unlock()
	if c != nil && retry.Closed(c.established) && c.child != nil && c.child.PID == group.ID {
		s.end(c, errRetired)
	}
	return false
}

// Close ends the session and waits for the server's process to exit. If ctx ends first, the process is killed.
func (s *server) Close(ctx context.Context) error {
	s.mu.Lock()
	s.cancel(errClosed)
	s.mu.Unlock()
	defer context.AfterFunc(ctx, s.abort)()
	s.tasks.Wait()
	if s.httpClient != nil {
		s.httpClient.transport.CloseIdleConnections()
	}
	return nil
}

// withSession runs f, which must not call a tool, on an established session. If f finds that an old session is broken, it runs
// again on a new one. Every error is an outage.
func (s *server) withSession(ctx context.Context, f func(c *session, fresh bool) error) error {
	for retried := false; ; retried = true {
		c, wait := s.session()
		if c == nil {
			return s.outage(errClosed, 0)
		}

		fresh := !retry.Closed(c.established)
		select {
		case <-c.established:
		case <-c.ended:
		case <-ctx.Done():
			return s.outage(fmt.Errorf("wait for the connection: %w", context.Cause(ctx)), 0)
		}
		if wait > 0 || !retry.Closed(c.established) {
			return s.outage(c.cause, wait)
		}

		err := f(c, fresh)
		if err == nil {
			return nil
		}
		if fresh || retried || !retry.Closed(c.ended) {
			return s.outage(err, 0)
		}
	}
}

// session returns the current session, and starts one if necessary. During the backoff it returns the session that has ended,
// and the remaining time. After Close it returns nil.
func (s *server) session() (c *session, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil, 0
	}
	previous := s.current
	if previous != nil && !retry.Closed(previous.ended) {
		return previous, 0
	}
	if wait := time.Until(s.retryAt); wait > 0 {
		return previous, wait
	}
	next := newSession(s)
	s.current = next
	s.tasks.Go(func() { next.run(previous) })
	return next, 0
}

// end stops new requests on a session and schedules the next one. Calls in flight may still finish. Only the first cause counts.
func (s *server) end(c *session, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if retry.Closed(c.ended) {
		return
	}

	if retry.Closed(c.established) && (c.answered.Load() || time.Since(c.started) > stableAfter) {
		s.failures = 0
	} else {
		if s.failures > 0 || !retry.Closed(c.established) { // the first restart of a server that worked is immediate
			s.retryAt = time.Now().Add(s.backoff.Limit(s.failures))
		}
		s.failures++
	}
	if !retry.Closed(c.established) {
		s.failure = cause
	}

	c.cause = cause
	close(c.ended)

	switch {
	case s.ctx.Err() != nil, !retry.Closed(c.established), errors.Is(cause, errRetired):
		// The caller reports a failure to connect.
	case !s.throttle.Allow("lost " + s.name):
	case s.app != nil:
		s.log.Warn("lost an app's tool process", "err", s.describe(cause))
	default:
		s.log.Warn("lost the connection to an MCP server", "err", s.describe(cause))
	}
}

// spawn runs f in a goroutine that Close waits for. It reports false after Close.
func (s *server) spawn(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.tasks.Go(f)
	return true
}

// pollDelay returns the time between two requests that ask for the outcome of one call. It stays short, because the call's
// timeout is running.
func (s *server) pollDelay(earlier int) time.Duration {
	return min(s.backoff.Limit(earlier), maxPollDelay)
}

func (s *server) outage(cause error, wait time.Duration) error {
	if status, ok := errors.AsType[*statusError](cause); ok {
		wait = max(wait, status.retryAfter)
	}
	return &agent.OutageError{Err: &serverError{s.title() + ": " + s.describe(cause), cause}, RetryAfter: wait}
}

// title names the server in an error.
func (s *server) title() string {
	if s.app != nil {
		return "app " + s.name
	}
	return "MCP server " + s.name
}

// describe returns the text of err, bounded and without secrets.
func (s *server) describe(err error) string {
	return excerpt(s.secrets.Replace(err.Error()), maxExcerpt)
}

// serverError replaces the text of its cause.
type serverError struct {
	text  string
	cause error
}

func (e *serverError) Error() string { return e.text }

func (e *serverError) Unwrap() error { return e.cause }
