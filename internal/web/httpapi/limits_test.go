package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/executor"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// The API and the executor have exactly the same size limit.
func TestLargestInput(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	largest := `"` + strings.Repeat("x", maxBody-2) + `"`
	for i, chunked := range []bool{false, true} {
		path := fmt.Sprintf("/v1/tenants/default/agents/a/runs/%d/inputs", i)
		for _, c := range []struct {
			body string
			want int
		}{{largest, 202}, {largest + " ", 413}} {
			if code, _, _ := (request{path: path, body: c.body, chunked: chunked}).send(t, addr); code != c.want {
				t.Errorf("chunked %t, %d bytes: %d", chunked, len(c.body), code)
			}
		}
	}
	if got := queryString(t, node.Store, "SELECT group_concat(length(data)) FROM inbox"); got != fmt.Sprintf("%d,%d", maxBody, maxBody) {
		t.Errorf("stored %s bytes", got)
	}
	_, err := executor.Submit(t.Context(), node.Store, executor.Input{Tenant: "d", Agent: "a", Type: "t", Data: []byte(largest + " ")})
	if !errors.Is(err, executor.ErrInvalid) {
		t.Errorf("the executor did not reject an input above the API's limit: %v", err)
	}
}

// A temporary failure of the node returns 503 with Retry-After. An internal error returns 500.
func TestTemporaryFailuresReturnRetryAfter(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err    error
		code   int
		retry  string
		reason string // expected in the log
	}{
		{fmt.Errorf("%w: x", executor.ErrRefused), 503, "30", "limit"},
		{fmt.Errorf("write: %w: x", sqlite.ErrFull), 503, "60", "full"}, {sqlite.ErrBusy, 503, "1", "busy"}, {sqlite.ErrClosed, 503, "5", "other"},
		{fmt.Errorf("%w: x", sqlite.ErrCommitUnknown), 503, "5", "other"}, {context.DeadlineExceeded, 503, "5", "busy"},
		{errors.New("panic in a write: <b>\nstack"), 500, "", "other"},
	} {
		var log testkit.Log
		addr := serveInputs(t, Inputs{Node: fakeNode(func(context.Context, executor.Input) (executor.Submitted, error) { return executor.Submitted{}, c.err })}, func(s *Server) {
			s.log = log.Logger()
		})
		code, body, header := request{body: `1`}.send(t, addr)
		if code != c.code || header.Get("Retry-After") != c.retry || strings.Contains(body, "stack") || strings.Contains(body, "<b>") {
			t.Errorf("%v: %d, Retry-After %q, %s", c.err, code, header.Get("Retry-After"), body)
		}
		if want := fmt.Sprintf("code=%d reason=%s\n", c.code, c.reason); !strings.HasSuffix(log.String(), want) {
			t.Errorf("%v: logged %q, want %s", c.err, log.String(), want)
		}
	}
}

// On a full disk the input is rejected and nothing is stored. The same input is accepted once space is available.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	r := request{body: `"` + strings.Repeat("x", 1<<20) + `"`, header: headers("Idempotency-Key", "i")}
	execSQL(t, node.Store, "PRAGMA max_page_count = 1") // SQLite raises the limit to the current page count
	if code, body, header := r.send(t, addr); code != 503 || header.Get("Retry-After") != "60" || !strings.Contains(body, "disk is full") {
		t.Errorf("%d %v %s", code, header, body)
	}
	if n := queryString(t, node.Store, "SELECT count(*) FROM inbox"); n != "0" {
		t.Errorf("%s inputs", n)
	}
	execSQL(t, node.Store, "PRAGMA max_page_count = 1000000")
	if code, body, _ := r.send(t, addr); code != 202 || !strings.Contains(body, `"duplicate":false`) {
		t.Errorf("with free space: %d %s", code, body)
	}
}

// Excess requests are rejected before they use memory, and requests in flight continue.
func TestFlood(t *testing.T) {
	t.Parallel()
	inFlight, release := make(chan struct{}), make(chan struct{})
	addr := serveInputs(t, Inputs{Node: fakeNode(func(ctx context.Context, in executor.Input) (executor.Submitted, error) {
		inFlight <- struct{}{}
		select {
		case <-release:
		case <-ctx.Done():
		}
		return executor.Submitted{ID: "i", Run: "r"}, nil
	})}, func(s *Server) { s.limits.maxRequests, s.limits.maxBuffered = 3, 100 })
	codes := make(chan int, 3)
	post := func(size int) {
		code, _, _ := request{body: fmt.Sprintf("%*d", size, 1)}.send(t, addr)
		codes <- code
	}
	taken := func() {
		t.Helper()
		select {
		case <-inFlight:
		case code := <-codes:
			t.Fatalf("got status %d before the request reached the node", code)
		case <-time.After(testkit.Timeout):
			t.Fatal("timed out waiting for the request to reach the node")
		}
	}
	refused := func(size int, detail string) {
		t.Helper()
		code, body, header := request{body: fmt.Sprintf("%*d", size, 1)}.send(t, addr)
		if code != 503 || header.Get("Retry-After") != "1" || !strings.Contains(body, detail) {
			t.Errorf("%d %v %s", code, header, body)
		}
	}
	go post(60)
	taken()
	refused(41, "more than 100 bytes")
	for range 2 {
		go post(20)
		taken()
	}
	for range 4 {
		refused(1, "more than 3 requests")
	}
	if code, _, _ := (request{method: "GET", path: "/livez"}).send(t, addr); code != 200 {
		t.Errorf("livez: %d", code)
	}
	close(release)
	for range 3 {
		if code := <-codes; code != 202 {
			t.Errorf("in flight: %d", code)
		}
	}
	go post(100) // the whole byte budget was released
	taken()
	if code := <-codes; code != 202 {
		t.Errorf("after: %d", code)
	}
}

// A request with a body may take longer than one without. A client that stalls mid-body times out, and so eventually does a
// client that never stops sending. Neither stores an input.
func TestSlowBody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, slowBody)
}

func slowBody(t *testing.T) {
	node := newNode(t)
	post := serveInputsInBubble(t, Inputs{Node: node}, func(s *Server) {
		s.limits.headerTimeout, s.limits.writeTimeout = 100*time.Millisecond, 100*time.Millisecond
		s.limits.bodyIdleTimeout, s.limits.bodyTimeout = 300*time.Millisecond, 2*time.Second
	})
	begin := func(length int) net.Conn {
		return post(fmt.Sprintf("Content-Length: %d\r\n\r\n", length))
	}
	drip := func(c net.Conn, n int) {
		tick := time.NewTicker(25 * time.Millisecond)
		defer tick.Stop()
		for range n {
			<-tick.C
			if _, err := io.WriteString(c, "1"); err != nil {
				return
			}
		}
	}
	slow := begin(20)
	drip(slow, 20)
	if got := readStatuses(t, slow); !slices.Equal(got, []string{"202"}) {
		t.Errorf("slow client: %v", got)
	}
	silent := begin(20)
	drip(silent, 2)
	if got := readStatuses(t, silent); !slices.Equal(got, []string{"408"}) {
		t.Errorf("stalled client: %v", got)
	}
	endless := begin(1 << 20)
	dripped := make(chan struct{})
	go func() { defer close(dripped); drip(endless, 1<<20) }()
	if resp, err := http.ReadResponse(bufio.NewReader(endless), nil); err != nil || resp.StatusCode != 408 {
		t.Errorf("client that never stops sending: %v", err)
	} else {
		resp.Body.Close()
	}
	endless.Close()
	<-dripped
	gone := begin(20)
	drip(gone, 2)
	gone.Close()
	synctest.Wait()
	if n := queryString(t, node.Store, "SELECT count(*) FROM inbox"); n != "1" {
		t.Errorf("%s inputs", n)
	}
}

// The body's read deadline must not end the request while its input is being stored.
func TestSlowCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, slowCommit)
}

func slowCommit(t *testing.T) {
	post := serveInputsInBubble(t, Inputs{Node: fakeNode(func(ctx context.Context, in executor.Input) (executor.Submitted, error) {
		select {
		case <-ctx.Done():
			return executor.Submitted{}, context.Cause(ctx)
		case <-time.After(300 * time.Millisecond):
			return executor.Submitted{Run: "r", ID: "i"}, nil
		}
	})}, func(s *Server) {
		s.limits.headerTimeout, s.limits.bodyIdleTimeout = 50*time.Millisecond, 50*time.Millisecond
	})
	for _, rest := range []string{"Content-Length: 1\r\n\r\n1", "Transfer-Encoding: chunked\r\n\r\n1\r\n1\r\n0\r\n\r\n"} {
		if got := readStatuses(t, post(rest)); !slices.Equal(got, []string{"202"}) {
			t.Errorf("%q: %v", rest, got)
		}
	}
}

// A request times out behind a commit that hangs, and its input is not stored afterwards.
func TestStoreThatHangs(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, func(s *Server) { s.limits.storeTimeout = 100 * time.Millisecond })
	hang, release := context.WithCancel(context.Background())
	t.Cleanup(release)
	inFlight, done := make(chan struct{}), make(chan error, 1)
	go func() {
		done <- node.Write(context.Background(), func(context.Context, *sqlite.Tx) error { close(inFlight); <-hang.Done(); return nil })
	}()
	<-inFlight
	if code, body, header := (request{body: `1`}).send(t, addr); code != 503 || header.Get("Retry-After") == "" {
		t.Errorf("%d %s", code, body)
	}
	release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	execSQL(t, node.Store, "UPDATE meta SET rewinds = rewinds") // queues behind the rejected write
	if n := queryString(t, node.Store, "SELECT count(*) FROM inbox"); n != "0" {
		t.Errorf("%s inputs", n)
	}
}
