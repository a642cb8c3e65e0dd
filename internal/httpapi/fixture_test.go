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
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// storeNode is a node's store, without an executor unless a test runs one.
type storeNode struct{ *sqlite.Store }

func (i storeNode) Submit(ctx context.Context, in executor.Input) (executor.Submitted, error) {
	return executor.Submit(ctx, i.Store, in)
}

func (i storeNode) FindInput(ctx context.Context, tenant, run, id string) (query.InputInfo, error) {
	return query.FindInput(ctx, i.Store, tenant, run, id)
}

// newNode is an open node database that knows the agent "a".
func newNode(t testing.TB) storeNode {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.db")
	s, err := sqlite.Open(t.Context(), path, sqlite.NodeSchema("n1", path), sqlite.Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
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

func (f fakeNode) FindInput(context.Context, string, string, string) (query.InputInfo, error) {
	return query.InputInfo{}, executor.ErrNotFound
}

// serveInputs runs a server of inputs until the test ends, and gives its address. change may alter it before it runs.
func serveInputs(t testing.TB, in Inputs, change func(*Server)) (addr string) {
	t.Helper()
	s, err := Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	if change != nil {
		change(s)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, prometheus.NewRegistry(), &in) }()
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return s.Addr()
}

// serveMonitoring runs a server until the test ends, and gives its URL.
func serveMonitoring(t *testing.T, metrics prometheus.Gatherer, checks ...Check) (url string) {
	t.Helper()
	s, err := Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, metrics, nil, checks...) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
		http.DefaultClient.CloseIdleConnections()
	})
	return "http://" + s.Addr()
}

func get(t *testing.T, method, url string) (code int, body string, header http.Header) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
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

// request is one that is answered with 202, and what a case changes of it.
type request struct {
	method, path, body string
	header             http.Header // added; an empty value removes
}

func (r request) send(t testing.TB, addr string) (code int, body string, header http.Header) {
	t.Helper()
	if r.method == "" {
		r.method = "POST"
	}
	if r.path == "" {
		r.path = run1
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.method, "http://"+addr+r.path, strings.NewReader(r.body))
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
	resp, err := http.DefaultClient.Do(req)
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
func sendRaw(t *testing.T, addr, text string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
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

// pipeListener is a listener for a bubble, in which short time limits do not depend on the machine.
type pipeListener struct {
	addr  net.Addr
	conns chan net.Conn
}

func (p *pipeListener) Addr() net.Addr { return p.addr }

func (p *pipeListener) Close() error { close(p.conns); return nil }

func (p *pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-p.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// serveInputsInBubble is take without sockets. post begins a request; rest is its last header and what follows.
func serveInputsInBubble(t *testing.T, in Inputs, change func(*Server)) (post func(rest string) net.Conn) {
	conns := make(chan net.Conn)
	serveInputs(t, in, func(s *Server) {
		s.listener.Close()
		s.listener = &pipeListener{s.listener.Addr(), conns}
		change(s)
	})
	return func(rest string) net.Conn {
		c, serverEnd := net.Pipe()
		t.Cleanup(func() { c.Close() })
		conns <- serverEnd
		_, err := fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nConnection: close\r\n%s", run1, rest)
		if err := errors.Join(err, c.SetDeadline(time.Now().Add(30*time.Second))); err != nil {
			t.Fatal(err)
		}
		return c
	}
}
