package tool

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"postrider/internal/test/testkit"
)

func sendEvents(text string) func(mockRequest) { return func(r mockRequest) { r.events(text) } }

func TestBrokenStreamIsResumedWithoutRepeatingTheCall(t *testing.T) {
	t.Parallel()
	m, s := newMock(t, false)
	var reply atomic.Value
	m.on(methodCall, func(r mockRequest) {
		reply.Store(r.message(textOK))
		r.events("id: a\r\nretry: 1\r\ndata: \r\n\r\n")
	})
	m.on(http.MethodGet, inTurn(
		sendEvents(": nothing yet\n\n"),
		dropConnection, failWith(503), failWith(429), failWith(409), failWith(401), failWith(200),
		sendEvents("id: b\ndata: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/progress\",\"params\":{}}\n\nid: c\n"),
		sendEvents("id: c\ndata: {\"jsonrpc\":\n"),
		func(r mockRequest) {
			expect(t, r.header.Get("Mcp-Session-Id")+" "+r.header.Get("Mcp-Protocol-Version"), "session-1 2025-11-25")
			r.events(fmt.Sprintf("id: c\ndata: %s\n\n", reply.Load()))
		},
	))

	expect(t, call(t, s, "s.act", ""), `ok: "done"`)
	s.Close(bounded(t))
	expect(t, m.requests(), "tools/call, "+strings.Repeat("GET a, ", 8)+"GET b, GET b, DELETE")
}

func TestResumingEndsWithARefusalOrTheTimeout(t *testing.T) {
	t.Parallel()
	m, s := newMock(t, false)
	m.on(methodCall, sendEvents("id: a\ndata:\n\n"))
	for _, code := range []int{400, 404, 405} {
		m.on(http.MethodGet, failWith(code))
		expect(t, call(t, s, "s.act", ""), fmt.Sprint("uncertain: ~resuming it failed with status ", code, "~"))
		expect(t, m.requests(), "tools/call, GET a")
	}

	attempts := make(chan struct{})
	m.on(http.MethodGet, inTurn(failWith(502), failWith(502), func(r mockRequest) { close(attempts) }, failWith(502)))
	done, cancel := start(t, s, "s.act", "")
	testkit.Receive(t, "the third attempt", attempts)
	cancel()
	expect(t, testkit.Receive(t, "the call", done), "uncertain: ~canceled")
}

func TestLatestProtocolIsNotResumed(t *testing.T) {
	t.Parallel()
	m, s := newMock(t, true)
	m.on(methodCall, sendEvents("id: a\ndata:\n\n"))
	expect(t, call(t, s, "s.act", ""), "uncertain: ~")
	expect(t, m.requests(), "tools/call")
}

func TestResumingWaitsAsLongAsTheServerAsks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := loadServer(t, map[string]any{"url": "http://127.0.0.1:1"})
		down := refuseDials(s.httpClient)
		down.Store(true)
		l, _ := dialHTTP(t.Context(), newSession(s))
		defer l.Close()
		l.(*httpLink).version.Store(new(handshakeVersion))

		var attempts []time.Duration
		began, dial := time.Now(), s.httpClient.transport.DialContext
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		s.httpClient.transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			attempts = append(attempts, time.Since(began))
			return dial(ctx, network, address)
		}

		events := &eventReader{ctx: ctx, link: l.(*httpLink), exchange: &exchange{method: methodCall}}
		events.use(io.NopCloser(strings.NewReader("id: a\n\nretry: 7000\nretry: soon\n")))
		_, _, err := events.next()
		expect(t, fmt.Sprint(attempts, err), "[7s 14s] context deadline exceeded")
	})
}

// Whatever a stream contains, the SDK gets only messages that it can decode.
func FuzzEventStream(f *testing.F) {
	f.Add("\ufeffid: a\r\nretry: 5\ndata: {\"jsonrpc\":\"2.0\",\ndata: \"method\":\"m\"}\n\n: comment\nid\ndata")
	s := newServer(serverConfig{}, Options{}.Share())
	f.Fuzz(func(t *testing.T, stream string) {
		events := &eventReader{link: &httpLink{session: newSession(s)}, exchange: &exchange{}}
		events.use(io.NopCloser(strings.NewReader(stream)))
		for _, data, err := events.next(); err == nil; _, data, err = events.next() {
			if _, err := jsonrpc.DecodeMessage(data); err != nil || strings.Contains(string(data)+events.lastID, "\n") {
				t.Errorf("message %q, ID %q: %v", data, events.lastID, err)
			}
		}
	})
}

func TestSessionOutlastsACallWithoutAnAnswer(t *testing.T) {
	t.Parallel()
	for _, lose := range []func(mockRequest){dropConnection, sendEvents(": no event ID\n\n"), failWith(504), failWith(202)} {
		m, s := newMock(t, false)
		m.on(methodCall, inTurn(lose, replyWith(textOK)))
		expect(t, call(t, s, "s.act", ""), "uncertain: ~")
		ready(t, s)
		expect(t, call(t, s, "s.act", ""), `ok: "done"`)

		s.Close(bounded(t))
		expect(t, m.requests(), "tools/call, ping, tools/call") // not even the shutdown deletes it
	}
}

func TestSessionOutlastsTemporaryFailures(t *testing.T) {
	t.Parallel()
	m, s := newMock(t, false)
	for _, fail := range []func(mockRequest){
		failWith(429), failWith(408), failWith(503), failWith(524), failWith(200), dropConnection,
	} {
		m.on("ping", inTurn(fail, replyWith("{}")))
		expect(t, outcome(nil, s.Ready(bounded(t))), "outage: ~")
		ready(t, s)

		m.on(methodList, fail)
		expect(t, call(t, s, "s.unknown", ""), "outage: ~list the tools~")
		expect(t, call(t, s, "s.act", ""), `ok: "done"`)
		expect(t, m.requests(), "ping, ping, tools/list, tools/call")
	}
}

func TestRefusedSessionIsReplacedOnlyIfANewOneWorks(t *testing.T) {
	t.Parallel()
	for _, code := range []int{401, 500} {
		m, s := newMock(t, false)
		for _, method := range []string{"ping", methodList} {
			normal := m.handlers[method]
			m.on(method, func(r mockRequest) {
				if r.header.Get("Mcp-Session-Id") == "session-1" {
					r.WriteHeader(code)
				} else {
					normal(r)
				}
			})
		}

		m.on("initialize", failWith(code))
		expect(t, outcome(nil, s.Ready(bounded(t))), "outage: ~")
		expect(t, m.requests(), "ping, tools/list, initialize")

		m.on("initialize", m.initialize)
		ready(t, s)
		expect(t, s.current.client.ID(), "session-3")
	}
}

// The SDK falls back to the earlier version after any failure of server/discover, and that session would be kept permanently.
func TestConfiguredVersionOutlastsATemporaryFailure(t *testing.T) {
	t.Parallel()
	m, _ := newMock(t, false)
	m.on("server/discover", inTurn(failWith(503), m.handlers["server/discover"]))
	s, _ := loadServer(t, map[string]any{"url": m.URL, "protocolVersion": latestVersion})

	expect(t, outcome(nil, s.Ready(bounded(t))), `outage: ~has not accepted the "protocolVersion" 2026-07-28~`)
	testkit.Eventually(t, "a session", func() bool { return s.Ready(bounded(t)) == nil })
	expect(t, s.current.client.InitializeResult().ProtocolVersion, latestVersion)
}

func TestLivenessCheckDoesNotDownloadTheList(t *testing.T) {
	t.Parallel()
	for latest, probe := range map[bool]string{false: "ping", true: "server/discover"} {
		m, s := newMock(t, latest)
		s.current.list.expires = time.Now()
		ready(t, s)
		expect(t, call(t, s, "s.act", ""), `ok: "done"`)
		expect(t, m.requests(), probe+", tools/call")

		m.on(probe, inTurn(failWith(500), replyWith("{}"), replyWith("{}"), failWith(400)))
		for _, want := range []string{"P, tools/list, P", "P", "P, tools/list, P", "tools/list"} {
			ready(t, s)
			expect(t, m.requests(), strings.ReplaceAll(want, "P", probe))
		}
	}
}

func TestListenerOutlastsARateLimit(t *testing.T) {
	t.Parallel()
	w := newWebServer(t, mcp.StreamableHTTPOptions{})
	var gets atomic.Int64
	w.before(func(rw http.ResponseWriter, r *http.Request) bool {
		limited := r.Method == http.MethodGet && gets.Add(1) == 1
		if limited {
			rw.WriteHeader(http.StatusTooManyRequests)
		}
		return limited
	})
	ready(t, w.client(t))
	testkit.Eventually(t, "another GET", func() bool { return gets.Load() > 1 })
}

func TestCallContinuesWithTheServersState(t *testing.T) {
	t.Parallel()
	m, s := newMock(t, true)
	more := func(state string) func(mockRequest) {
		return replyWith(`{"resultType":"input_required","inputRequests":{},"requestState":"` + state + `"}`)
	}
	perform := func(idempotent bool, handlers ...func(mockRequest)) string {
		m.on(methodCall, inTurn(handlers...))
		r := request("s.act", "")
		r.Idempotent = idempotent
		return outcome(s.Call(bounded(t), r))
	}

	expect(t, perform(false, more("a"), more("b"), replyWith(textOK)), `ok: "done"`)
	expect(t, m.requests(), "tools/call, tools/call a, tools/call b")

	expect(t, perform(true, more("a"), failWith(429), replyWith(textOK)), `ok: "done"`)
	expect(t, m.requests(), "tools/call, tools/call a, tools/call a")

	expect(t, perform(false, more("a"), failWith(429)), "uncertain: ~has begun the call~429~")
	expect(t, perform(false, more("a"), replyWith(`{"isError":true}`)), "error: the tool failed~")
	expect(t, perform(false, more("a"), refuseWith(-32602, "Invalid or expired requestState")),
		"uncertain: ~has begun the call~expired requestState")
	m.requests()

	asks := replyWith(`{"resultType":"input_required","requestState":"a","inputRequests":{"x":{"method":"roots/list"}}}`)
	expect(t, perform(false, asks), "uncertain: the tool did not finish: it asks for input~")
	expect(t, m.requests(), "tools/call")
	expect(t, perform(false, more("a"), asks), "uncertain: ~has begun the call~asks for input~")

	// The first request has been performed, so an unreachable server must not make the call pending again.
	down := refuseDials(s.httpClient)
	expect(t, perform(false, func(r mockRequest) { down.Store(true); more("a")(r) }), "uncertain: ~refused")
}
