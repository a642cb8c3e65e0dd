package httpapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"postrider/executor"
)

func withLength(body string) string {
	return fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body)
}

func inOneChunk(body string) string {
	return fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body)
}

const gzipHeader = "Content-Encoding: gzip\r\n"

func expectStatus(t *testing.T, c net.Conn, want string) {
	t.Helper()
	if got := readStatuses(t, c); !slices.Equal(got, []string{want}) {
		t.Errorf("got %v, want %s", got, want)
	}
}

// The test is not parallel, because it counts the allocations of the process.
func TestDecompressionAllocatesWhatItReserves(t *testing.T) {
	open, _ := decompressorOf(headers("Content-Encoding", "gzip"))
	member := gzipped(strings.Repeat("1", 1<<20))

	for _, c := range []struct{ members, status, reserved int }{{80, 413, 0}, {8, 200, maxBody}} {
		body, memory := []byte(strings.Repeat(member, c.members)), &reservation{budget: newBodyBudget(maxBody)}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, p := open.decompress(t.Context(), body, memory)
		runtime.ReadMemStats(&after)

		allocated := int64(after.TotalAlloc - before.TotalAlloc)
		if statusOf(p) != c.status || memory.size != int64(c.reserved) || allocated > memory.size+maxBody/2 {
			t.Errorf("%d MiB: %+v, with %d bytes reserved and %d allocated", c.members, p, memory.size, allocated)
		}
	}
}

func TestLargeBodiesQueueWhileSmallOnesPass(t *testing.T) {
	large := strings.Repeat("1", maxBody/4)
	packed := gzipped(large)
	requests := []string{withLength(large), inOneChunk(large), gzipHeader + withLength(packed), gzipHeader + inOneChunk(packed)}

	inBubble(t, func(t *testing.T) {
		var storing atomic.Int64
		commit := make(chan struct{})
		node := fakeNode(func(_ context.Context, in executor.Input) (executor.Submitted, error) {
			if string(in.Data) == large {
				storing.Add(1)
				<-commit
			}
			return executor.Submitted{Run: "r", ID: "i"}, nil
		})
		post := serveInputsInBubble(t, Inputs{Node: node}, func(*Server) {})

		var senders sync.WaitGroup
		for _, r := range slices.Repeat(requests, 6) { // more than the whole budget
			senders.Go(func() { expectStatus(t, post(r), "202") })
		}
		synctest.Wait()
		if n := storing.Load(); n != 1 {
			t.Errorf("%d large bodies are being stored at once", n)
		}
		for _, r := range []string{withLength("1"), inOneChunk("1"), gzipHeader + inOneChunk(gzipped("1"))} {
			expectStatus(t, post(r), "202")
		}

		close(commit)
		senders.Wait()
		if n := storing.Load(); n != 24 {
			t.Errorf("%d large bodies arrived intact", n)
		}
	})
}

func TestUploadWaitsOnlyForALimitedTime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		post := serveInputsInBubble(t, Inputs{Node: acceptAll}, func(s *Server) {
			s.limits.bodyIdleTimeout = bodyQueueTimeout * 3 / 2
		})
		for range maxUploading / maxBody {
			post(fmt.Sprintf("Content-Length: %d\r\n\r\n", maxBody))
		}
		synctest.Wait()

		header := fmt.Sprintf("Content-Length: %d\r\n\r\n", maxBody/8)
		expectStatus(t, post(header), "503")

		// The stalled uploads time out while this one waits, which is after its own headerTimeout.
		c := post(header)
		io.WriteString(c, strings.Repeat("1", maxBody/8))
		expectStatus(t, c, "202")
	})
}

func TestUnreadResponseDelaysNoOtherBody(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		node := fakeNode(func(context.Context, executor.Input) (executor.Submitted, error) {
			return executor.Submitted{Tenant: strings.Repeat("t", 64<<10), Run: "r", ID: "i"}, nil // as long as for a batch
		})
		post := serveInputsInBubble(t, Inputs{Node: node}, func(*Server) {})

		r := withLength(strings.Repeat("1", maxBody/4))
		post(r)
		synctest.Wait()
		expectStatus(t, post(r), "202")
	})
}

func TestLargeAdminBodiesQueue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a := NewAccess(AccessOptions{Open: true})
		reserve := func(length, limit int64, want int) (release func()) {
			t.Helper()
			release, p := a.ReserveBody(&http.Request{ContentLength: length}, limit)
			if statusOf(p) != want {
				t.Errorf("%d of at most %d bytes: %+v, want %d", length, limit, p, want)
			}
			return release
		}

		release := reserve(-1, 2*maxAdminBodies, 200)
		reserve(smallAdminBody, maxAdminBodies, 200)
		reserve(-1, smallAdminBody, 200)
		reserve(smallAdminBody+1, maxAdminBodies, 503)

		release()
		reserve(2*maxAdminBodies, 2*maxAdminBodies, 200)
	})
}
