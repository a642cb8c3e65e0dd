package tool

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"postrider/agent"
	"postrider/internal/host/subprocess"
	"postrider/internal/record"
	"postrider/internal/retry"
)

const (
	// handshakeVersion is the last protocol version that starts with initialize. It is tried first, because some servers exit
	// or hang on the server/discover request that later versions start with, and because those cannot resume a call.
	handshakeVersion = "2025-11-25"
	latestVersion    = "2026-07-28"

	metaIdempotencyKey = "postrider/idempotency-key"
	metaTraceparent    = "traceparent" // MCP reserves this key and the next, so they have no prefix
	metaTracestate     = "tracestate"
)

// link is a way to reach a server: a process or an HTTP connection.
type link interface {
	mcp.Connection
	// opened is called after the handshake.
	opened(protocolVersion string)
	// release frees the link's resources after Close, and returns when they are gone.
	release()
}

// session is one connection to an MCP server.
//
//	run ── connect, list the tools ── established ── ended ── wait for calls in flight ── release the link ── released
type session struct {
	server      *server
	started     time.Time
	established chan struct{} // stays open if the connection fails
	ended       chan struct{}
	released    chan struct{}
	cause       error // valid once ended is closed

	// client and child are valid once established is closed. child is nil for an HTTP server.
	client *mcp.ClientSession
	child  *subprocess.Process

	// calls counts the calls in flight.
	calls atomic.Int64

	// unanswered counts the calls that the server may still be working on, even if their callers have given up.
	unanswered atomic.Int64

	// answered means that the server has answered a call.
	answered atomic.Bool

	// exhausted means that the process has run out of descriptors or memory, and is being replaced.
	exhausted atomic.Bool

	// noPing means that liveness is checked with tools/list.
	noPing atomic.Bool

	listing chan struct{} // a lock for list
	list    toolList
	stale   atomic.Bool // list is out of date
	suspect atomic.Bool // list may be out of date, as if it had expired
}

func newSession(s *server) *session {
	return &session{server: s, started: time.Now(), established: make(chan struct{}), ended: make(chan struct{}),
		released: make(chan struct{}), listing: make(chan struct{}, 1)}
}

// run owns the session from start to end.
func (c *session) run(previous *session) {
	s := c.server
	defer close(c.released)
	if previous != nil && s.httpClient == nil {
		<-previous.released // the old process may hold a lock or a port
	}

	ctx := s.ctx
	if s.app == nil { // the caller of StartApp limits an app's start
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("no answer within %v", startTimeout))
		defer cancel()
	}

	l, err := c.connect(ctx, cmp.Or(s.protocolVersion, handshakeVersion))
	if refusedHandshake(err) && s.app == nil && s.protocolVersion == "" {
		l, err = c.connect(ctx, "")
	}
	if err != nil {
		s.end(c, err)
		return
	}
	defer l.release()
	defer c.client.Close() // waits for the requests in flight

	version := c.client.InitializeResult().ProtocolVersion
	if s.protocolVersion == latestVersion && version < latestVersion { // the SDK falls back even after a temporary failure
		s.end(c, fmt.Errorf(`the server has not accepted the "protocolVersion" %s, only %s`, latestVersion, version))
		return
	}

	l.opened(version)
	list, err := c.listTools(ctx, readAgain)
	if err != nil {
		s.end(c, err)
		return
	}
	if s.app == nil {
		s.log.Info("connected to an MCP server", "tools", len(list.tools))
	} else {
		defer s.app.drain(c)
	}
	close(c.established)
	s.tasks.Go(func() { s.end(c, cmp.Or(c.client.Wait(), errors.New("the connection was closed"))) })
	select {
	case <-c.ended:
	case <-s.ctx.Done():
		s.end(c, errClosed)
	}
}

// connect opens a link and performs the handshake. The empty version selects the latest one.
func (c *session) connect(ctx context.Context, version string) (l link, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	if c.server.httpClient != nil {
		l, err = dialHTTP(ctx, c)
	} else {
		l, err = startProcess(c)
	}
	if err != nil {
		return nil, err
	}

	client := mcp.NewClient(&mcp.Implementation{Name: "postrider", Version: "1"}, &mcp.ClientOptions{
		Capabilities:           &mcp.ClientCapabilities{},                  // an empty list of roots would replace a server's own directories
		MultiRoundTrip:         &mcp.MultiRoundTripOptions{Disabled: true}, // see call
		ToolListChangedHandler: func(context.Context, *mcp.ToolListChangedRequest) { c.stale.Store(true) },
	})
	if c.client, err = client.Connect(ctx, newTap(l), &mcp.ClientSessionOptions{ProtocolVersion: version}); err != nil {
		err = cmp.Or(context.Cause(ctx), transportCause(err))
		_ = l.Close()
		l.release()
		return nil, fmt.Errorf("connect: %w", err)
	}
	return l, nil
}

// refusedHandshake reports whether the server has answered initialize with an error, as one does that knows only later versions.
func refusedHandshake(err error) bool {
	if status, ok := errors.AsType[*statusError](err); ok {
		return status.code == http.StatusBadRequest || status.code == http.StatusNotFound
	}
	_, ok := errors.AsType[*jsonrpc.Error](err)
	return ok
}

// transportCause removes the SDK's wrapping from the error of a link.
func transportCause(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*exitError](err); ok {
		return e
	}
	return err
}

// request runs send, which sends one request of the given method, and returns what has happened on the wire. The error is set
// only if there is no reply.
func (c *session) request(ctx context.Context, method string, send func(context.Context) error) (*exchange, *jsonrpc.Response, error) {
	x := &exchange{method: method}
	reply, err := c.exchange(ctx, x, send)
	return x, reply, err
}

// exchange is request for a caller that has prepared x.
func (c *session) exchange(ctx context.Context, x *exchange, send func(context.Context) error) (*jsonrpc.Response, error) {
	x.spooler = c.server.spooler
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, exchangeKey{}, x))
	defer cancel(nil)
	defer context.AfterFunc(c.server.ctx, func() { cancel(errClosed) })()
	err := send(ctx)
	x.forget()
	if reply := x.reply.Load(); reply != nil {
		return reply, nil
	}
	if x.oversized.Load() {
		return nil, errOversized
	}
	if broken := x.broken.Load(); broken != nil {
		return nil, *broken
	}
	return nil, cmp.Or(context.Cause(ctx), transportCause(err), errors.New("the server sent no reply"))
}

// call performs a call, and returns the result as the server sent it. It sends the request again only with the state in
// which the server has asked to continue it.
func (c *session) call(ctx context.Context, r agent.ToolRequest, args json.RawMessage) (*spool, error) {
	s := c.server
	var state string
	for round := 0; ; round++ {
		meta := mcp.Meta{metaIdempotencyKey: r.Key}
		if r.Traceparent != "" {
			meta[metaTraceparent] = r.Traceparent
		}
		if r.Tracestate != "" {
			meta[metaTracestate] = r.Tracestate
		}

		x := &exchange{method: methodCall, trace: record.Trace{Parent: r.Traceparent, State: r.Tracestate}}
		result, err := c.send(ctx, x, r.Idempotent, func(ctx context.Context) error {
			_, err := c.client.CallTool(ctx, &mcp.CallToolParams{
				Name: strings.TrimPrefix(r.Tool, s.name+"."), Arguments: args, Meta: meta, RequestState: state,
			})
			return err
		})

		if err == nil && state != "" && x.unfinished && x.state == "" {
			result.close()
			err = errNeedsInput
		}

		// Once the server has begun, an outage would make the runner start the call anew, and an error would invite the
		// agent to. Only the tool's own result says how the call has ended.
		var wait time.Duration
		switch outage, isOutage := errors.AsType[*agent.OutageError](err); {
		case err == nil && x.state != "":
			result.close()
			state = x.state
		case state == "" || err == nil || x.oversized.Load():
			return result, err
		case isOutage && !retry.Closed(c.ended):
			wait = outage.RetryAfter
		default:
			return nil, uncertainf("the %s has begun the call, but continuing it failed: %s", s.title(), s.describe(err))
		}

		if round > 0 && !retry.Sleep(ctx, max(wait, s.pollDelay(round-1))) {
			return nil, uncertainf("the %s has begun the call, but not finished it: %w", s.title(), context.Cause(ctx))
		}
	}
}

// send is call for a caller that has prepared the exchange and the request.
func (c *session) send(ctx context.Context, x *exchange, idempotent bool, request func(context.Context) error) (*spool, error) {
	s := c.server
	c.calls.Add(1)
	c.unanswered.Add(1)
	reply, err := c.exchange(ctx, x, request)
	c.calls.Add(-1)

	result := x.takeResult()
	if result != nil || reply != nil {
		c.answered.Store(true)
	}
	status, isStatus := errors.AsType[*statusError](err)
	if result != nil || reply != nil || !x.sent.Load() || isStatus && status.refuses() && !status.lost {
		c.unanswered.Add(-1)
	}

	switch {
	case result != nil:
		return result, nil
	case reply != nil && invalidResult(reply.Error) && c.client.InitializeResult().ProtocolVersion <= handshakeVersion:
		return nil, unusablef(`the server could not send its result; if the tool takes several requests, `+
			`set the server's "protocolVersion" to %q`, latestVersion)
	case reply != nil && invalidOutput.MatchString(reply.Error.Error()):
		return nil, resultRefused(s.describe(replyError(reply.Error)))
	case reply != nil && refusedRequest(reply.Error):
		return nil, failedf("%s", s.describe(replyError(reply.Error)))
	case reply != nil:
		return nil, uncertainWith("the server reports an error, but the call may have run", s.describe(replyError(reply.Error)))
	}

	if errors.Is(err, errOversized) {
		return nil, tooLarge(s.maxResult)
	}
	if isStatus {
		if c.sessionUnknown(ctx, status) {
			return nil, s.outage(fmt.Errorf("the session has expired: %w", status), 0)
		}
		if status.code == http.StatusBadRequest { // a call's headers come from its tool's schema, which may have changed
			c.stale.Store(true)
		}
		return nil, status.outcome(idempotent)
	}
	if ctx.Err() == nil && c.client.ID() == "" { // a session with an ID outlasts its connections
		s.end(c, err)
	}
	if !x.sent.Load() {
		return nil, s.outage(err, 0)
	}
	return nil, uncertainf("no answer from the %s: %s", s.title(), s.describe(err))
}

// invalidResult recognizes the error of the Python SDK for a result that the session's protocol version cannot express.
func invalidResult(err error) bool {
	e, ok := errors.AsType[*jsonrpc.Error](err)
	return ok && e.Code == jsonrpc.CodeInternalError && e.Message == "Handler returned an invalid result"
}

// replyError adds the code and the data to the message of a JSON-RPC error.
func replyError(err error) error {
	e, ok := errors.AsType[*jsonrpc.Error](err)
	switch {
	case !ok:
		return err
	case len(e.Data) > 0:
		return fmt.Errorf("MCP error %d: %s: %s", e.Code, e.Message, e.Data)
	}
	return fmt.Errorf("MCP error %d: %s", e.Code, e.Message)
}
