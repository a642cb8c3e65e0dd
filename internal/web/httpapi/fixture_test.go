package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// storeNode is a Node backed by a store. It has no executor unless the test runs one.
type storeNode struct{ *sqlite.Store }

func (i storeNode) Submit(ctx context.Context, in executor.Input) (executor.Submitted, error) {
	return executor.Submit(ctx, i.Store, in)
}

func (i storeNode) SubmitBatch(ctx context.Context, batch []executor.Input) ([]executor.Submitted, error) {
	return executor.New(i.Store, "n1", nil, executor.Options{}).SubmitBatch(ctx, batch)
}

func (i storeNode) FindInput(ctx context.Context, tenant, run, id string) (query.InputInfo, error) {
	return query.FindInput(ctx, i.Store, tenant, run, id)
}

// newNode returns a storeNode on a new database that hosts the agent "a".
func newNode(t testing.TB) storeNode {
	t.Helper()
	s := testkit.NewStore(t, sqlite.Options{})
	execSQL(t, s, "INSERT INTO agent (name, kind, hosted, first_us, last_us) VALUES ('a', 'go', 1, 0, 0)")
	return storeNode{s}
}

func execSQL(t testing.TB, s *sqlite.Store, query string, args ...any) {
	t.Helper()
	if err := s.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, query, args...)
		return err
	}); err != nil {
		t.Fatal(err)
	}
}

func queryString(t testing.TB, s *sqlite.Store, query string, args ...any) (v string) {
	t.Helper()
	if err := s.Reader().QueryRowContext(t.Context(), query, args...).Scan(&v); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return v
}

// fakeNode is a Node whose Submit the test supplies.
type fakeNode func(ctx context.Context, in executor.Input) (executor.Submitted, error)

func (f fakeNode) Submit(ctx context.Context, in executor.Input) (executor.Submitted, error) {
	return f(ctx, in)
}

func (f fakeNode) SubmitBatch(ctx context.Context, batch []executor.Input) ([]executor.Submitted, error) {
	_, err := f(ctx, batch[0])
	return nil, err
}

func (f fakeNode) FindInput(context.Context, string, string, string) (query.InputInfo, error) {
	return query.InputInfo{}, executor.ErrNotFound
}

// newServer listens on a free port, with timeouts that a busy machine does not reach.
func newServer(t testing.TB) *Server {
	t.Helper()
	s, err := Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	s.limits.headerTimeout, s.limits.writeTimeout = testkit.Timeout, testkit.Timeout
	s.limits.bodyIdleTimeout, s.limits.storeTimeout = testkit.Timeout, testkit.Timeout
	return s
}

// runServer runs s until stop is called or the test ends.
func runServer(t testing.TB, s *Server, metrics prometheus.Gatherer, in *Inputs, checks ...Check) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, metrics, in, checks...) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := testkit.Receive(t, "Run to return", done); err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// serveInputs runs the inputs API until the test ends. change, if not nil, configures the server first.
func serveInputs(t testing.TB, in Inputs, change func(*Server)) (addr string) {
	t.Helper()
	s := newServer(t)
	if change != nil {
		change(s)
	}
	runServer(t, s, prometheus.NewRegistry(), &in)
	return s.Addr()
}

// serveMonitoring runs a server without the inputs API. It uses pipes, so it also works in a synctest bubble.
func serveMonitoring(t *testing.T, metrics prometheus.Gatherer, checks ...Check) (do func(method, path string) (int, string, http.Header)) {
	t.Helper()
	s := newServer(t)
	pipes := usePipes(s)
	runServer(t, s, metrics, nil, checks...)
	return func(method, path string) (int, string, http.Header) {
		t.Helper()
		return request{method: method, path: path}.roundTrip(t, pipes.dial(), s.Addr())
	}
}

// request describes a test request. By default it is a JSON POST to run1; each field that is set overrides a default.
type request struct {
	method, path, body string
	chunked            bool
	header             http.Header // replaces headers of the same name; a name without values removes the header
}

func (r request) send(t testing.TB, addr string) (code int, body string, header http.Header) {
	t.Helper()
	return r.roundTrip(t, sendRaw(t, addr, ""), addr)
}

// roundTrip sends the request on c and closes it. It ignores write errors, because the server may respond and close before
// it has read the body. http.Client would then return either the response or the error, depending on timing.
func (r request) roundTrip(t testing.TB, c net.Conn, addr string) (code int, body string, header http.Header) {
	t.Helper()
	defer c.Close()
	if r.method == "" {
		r.method = "POST"
	}
	if r.path == "" {
		r.path = run1
	}
	req, err := http.NewRequest(r.method, "http://"+addr+r.path, strings.NewReader(r.body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	for name, values := range r.header {
		req.Header.Del(name)
		for _, v := range values {
			if strings.EqualFold(name, "Host") {
				req.Host = v
			} else {
				req.Header[http.CanonicalHeaderKey(name)] = append(req.Header[http.CanonicalHeaderKey(name)], v)
			}
		}
	}
	if r.chunked {
		req.ContentLength = -1
	}
	go req.Write(c)
	resp, err := http.ReadResponse(bufio.NewReader(c), req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b), resp.Header
}

const run1 = "/v1/tenants/default/agents/a/runs/run-1/inputs"

func headers(pairs ...string) http.Header {
	h := http.Header{}
	for i := 0; i < len(pairs); i += 2 {
		h[pairs[i]] = append(h[pairs[i]], pairs[i+1])
	}
	return h
}

// sendRaw writes text to a new connection and returns the connection.
func sendRaw(t testing.TB, addr, text string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(testkit.Timeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
	return c
}

// readStatuses returns the status codes of all responses until the server closes the connection.
func readStatuses(t *testing.T, c net.Conn) (list []string) {
	t.Helper()
	b := bufio.NewReader(c)
	for {
		resp, err := http.ReadResponse(b, nil)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) && resp == nil {
			return list
		}
		if err != nil {
			t.Fatalf("after %v: %v", list, err)
		}
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, resp.Status[:3])
		if isProblem := resp.StatusCode == 403 || resp.StatusCode == 408 || resp.StatusCode == 413; isProblem && !bytes.Contains(body, []byte(`"status":`+resp.Status[:3])) {
			t.Errorf("%s %s", resp.Status, body)
		}
	}
}

// pipeListener is an in-memory listener for a synctest bubble, where short timeouts do not depend on the machine's speed.
type pipeListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed atomic.Bool
}

func (p *pipeListener) Addr() net.Addr { return p.addr }

func (p *pipeListener) Close() error {
	if p.closed.Swap(true) {
		return net.ErrClosed
	}
	close(p.conns)
	return nil
}

// usePipes replaces the server's socket.
func usePipes(s *Server) *pipeListener {
	s.listener.Close()
	p := &pipeListener{addr: s.listener.Addr(), conns: make(chan net.Conn)}
	s.listener = p
	return p
}

func (p *pipeListener) dial() net.Conn {
	client, server := net.Pipe()
	p.conns <- server
	return client
}

func (p *pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-p.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// serveInputsInBubble is serveInputs without sockets. post starts a request; rest holds its last header and any body.
func serveInputsInBubble(t *testing.T, in Inputs, change func(*Server)) (post func(rest string) net.Conn) {
	var pipes *pipeListener
	serveInputs(t, in, func(s *Server) {
		pipes = usePipes(s)
		change(s)
	})
	return func(rest string) net.Conn {
		c := pipes.dial()
		t.Cleanup(func() { c.Close() })
		_, err := fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nConnection: close\r\n%s", run1, rest)
		if err := errors.Join(err, c.SetDeadline(time.Now().Add(30*time.Second))); err != nil {
			t.Fatal(err)
		}
		return c
	}
}
