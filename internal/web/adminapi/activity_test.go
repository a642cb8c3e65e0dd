package adminapi_test

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
	"postrider/node"
)

func summary(events []received) (list []string) {
	for _, e := range events {
		list = append(list, e.name+" "+e.data)
	}
	return list
}

func TestActivityResumesAfterEveryEvent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := startDev(t, dir)
	d.send(node.Input{Run: "r"})
	beginning := d.open(runs + "r/activity?last=0").position()
	for _, to := range []string{"2", "0"} {
		for _, typ := range []string{"t", "terminal", "terminal", "t", "t"} {
			d.send(node.Input{Run: "r", Type: typ})
		}
		d.post(runs+"r/rewind", `{"to":`+to+`}`)
	}
	d.send(node.Input{Run: "r", Type: "done"})
	// With data, a query reads only a few events.
	paths := []string{runs + "r/activity?until_done=true", runs + "r/activity?until_done=true&data=true"}
	var wholes [][]received
	for _, path := range paths {
		wholes = append(wholes, d.open(path+"&cursor="+beginning).rest())
	}
	d.stop()

	d = startDev(t, dir)
	for i, whole := range wholes {
		if len(whole) != 14 || whole[13].name != "status" {
			t.Fatalf("want 7 steps, 2 rewinds, 4 dead letters and a status, got %s", strings.Join(summary(whole), "\n"))
		}
		for n, e := range whole[:13] {
			// Dead letters may take other places among the steps, depending on where a query ends.
			got, want := summary(d.open(paths[i]+"&cursor="+beginning, "Last-Event-ID: "+e.id).rest()), summary(whole[n+1:])
			byKind := func(a, b string) int { return strings.Compare(fmt.Sprint(a[0] == 'd'), fmt.Sprint(b[0] == 'd')) }
			slices.SortStableFunc(got, byKind)
			slices.SortStableFunc(want, byKind)
			if !slices.Equal(got, want) {
				t.Errorf("after event %d:\n%s\nwant\n%s", n, strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		}
		d.do(204, "GET", paths[i], "", "Last-Event-ID: "+whole[13].id)
	}
}

func TestActivityIsLiveAndEndsAtShutdown(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	d.send(node.Input{Run: "r"})
	s := d.open(runs + "r/activity?last=0&data=true")
	d.send(node.Input{Run: "r", Data: []byte("[\r\n  " + odd + ",\r1,\n\n2]")})
	contains(t, []byte(s.next().data), `"step":2`, `"state":[`+"\n  "+odd+",\n1,\n\n2]")
	d.send(node.Input{Run: "r", Type: "retryable"})
	for e := s.next(); !strings.Contains(e.data, `"status":"paused"`); e = s.next() {
		if e.name != "status" {
			t.Fatalf("got %v, want a status", e)
		}
	}
	d.stop()
	if rest := s.rest(); len(rest) > 0 { // rest fails if the connection is cut instead
		t.Errorf("events at shutdown: %v", rest)
	}
}

func TestActivityOfARemovedRunDoesNotContinueInItsSuccessor(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	d.send(node.Input{Run: "r", Type: "done"})
	s := d.open(runs + "r/activity")
	step, status := s.next(), s.next()
	d.settle()
	d.do(200, "DELETE", runs+"r", "")
	if rest := s.rest(); len(rest) != 1 || rest[0].name != "error" || rest[0].id != status.id || field[int](t, []byte(rest[0].data), "status") != 404 {
		t.Errorf("got %v, want one error with the last ID", rest)
	}
	d.send(node.Input{Run: "r", Type: "done"})
	d.do(410, "GET", runs+"r/activity?until_done=true", "", "Last-Event-ID: "+step.id)
}

func TestStalledClientsHoldNoTransactionOrSlot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := startDev(t, dir)
	for range 2 { // together more than the buffers of a connection hold
		d.send(node.Input{Run: "r", Type: "quiet", Data: []byte(`"` + strings.Repeat("x", 4<<20) + `"`)})
	}
	d.stop()
	api := serveIdle(t, dir)
	stall := func(request, awaited string) {
		conn, err := net.Dial("tcp", api.addr)
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(testkit.Timeout))
		fmt.Fprintf(conn, "%s\r\nHost: %s\r\n\r\n", request, api.addr)
		got := make([]byte, len(awaited))
		if _, err := io.ReadFull(conn, got); err != nil || string(got) != awaited {
			t.Fatalf("%s: got %q, %v", request, got, err)
		}
	}
	for range 3 { // the number of database slots
		stall("GET "+runs+"r/activity?data=true HTTP/1.1", "HTTP/1.1 200")
		stall("GET "+runs+"r/steps/1 HTTP/1.1", "HTTP/1.1 200")
		stall("POST /v1/runs/resume HTTP/1.1\r\nContent-Length: 2\r\nExpect: 100-continue", "HTTP/1.1 100")
	}
	// A stream whose events fit into the buffers goes on polling, so it may use a connection for a moment. Waiting longer would
	// hide a fault, because the server drops stalled clients.
	for range 10 {
		if api.get("/v1/runs"); api.store.Reader().Stats().InUse == 0 {
			return
		}
	}
	t.Error("a read connection stays in use")
}
