package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestRequestsAndStreamsHaveSeparateLimits(t *testing.T) {
	t.Parallel()
	a := NewAccess(AccessOptions{Open: true})
	fill := func() (requests []*http.Request, done []func()) {
		t.Helper()
		for range 64 {
			r, d, p := a.Authorize(httptest.NewRecorder(), adminRequest("GET", nil))
			if p != nil {
				t.Fatalf("request %d: %+v", len(requests), p)
			}
			requests, done = append(requests, r), append(done, d)
		}
		if w := authorized(a, adminRequest("GET", nil)); w.Code != 503 || w.Header().Get("Retry-After") == "" {
			t.Fatalf("above the limit: %d %v", w.Code, w.Header())
		}
		return requests, done
	}
	open := func(r *http.Request, want int) (release func()) {
		t.Helper()
		release, p := a.OpenStream(r)
		if statusOf(p) != want || want == 503 && p.retryAfter == 0 {
			t.Fatalf("OpenStream: %+v, want %d", p, want)
		}
		return release
	}
	streams, endStream := fill()
	var release func()
	for _, r := range streams {
		release = open(r, 200)
	}
	requests, done := fill()
	open(requests[0], 503)
	release()
	endStream[63]() // the same slot
	open(requests[0], 200)
	open(requests[1], 503)
	endStream[0]()
	open(requests[1], 200)
	for _, d := range append(done, endStream...) {
		d()
	}
	fill()
	open(adminRequest("GET", nil), 500)
}

func TestQueriesWaitForASlot(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a := NewAccess(AccessOptions{Open: true})
		var release func()
		for range maxAdminQueries {
			release, _ = a.UseDatabase(t.Context())
		}
		start := time.Now()
		time.AfterFunc(time.Second, func() { release(); release() })
		if _, p := a.UseDatabase(t.Context()); p != nil || time.Since(start) != time.Second {
			t.Errorf("after %s: %+v", time.Since(start), p)
		}
		if _, p := a.UseDatabase(t.Context()); statusOf(p) != 503 || p.retryAfter == 0 || time.Since(start) != 6*time.Second {
			t.Errorf("after %s: %+v", time.Since(start), p)
		}
	})
}

func TestQueriesLeaveAReadConnection(t *testing.T) {
	t.Parallel()
	if pool := newNode(t).Reader().Stats().MaxOpenConnections; maxLookups+maxAdminQueries >= pool {
		t.Errorf("HTTP clients can take all %d read connections", pool)
	}
}

func TestStreamOutlastsTheServerTimeouts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a := NewAccess(AccessOptions{Open: true})
		s := serveAdmin(t, Admin{Access: a, API: streamRoutes(a, func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-time.After(time.Hour):
				io.WriteString(w, "late")
				http.NewResponseController(w).Flush()
			case <-r.Context().Done():
			}
		})}, nil)
		if b, err := io.ReadAll(s.stream(nil)); string(b) != "late" || err != nil {
			t.Errorf("%q %v", b, err)
		}
	})
}

// A client that does not read must not keep its slot after logout.
func TestLogoutInterruptsABlockedStream(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a := NewAccess(bothTokens(t))
		session := login(t, a)
		serveAdmin(t, Admin{Access: a, API: streamRoutes(a, func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, 1<<20)) })}, nil).stream(session)
		synctest.Wait()
		a.Logout(httptest.NewRecorder(), adminRequest("POST", session))
		<-time.After(time.Second)
		synctest.Wait()
		if n := len(a.streams); n != 0 {
			t.Errorf("%d streams are open", n)
		}
	})
}

func TestShutdownEndsStreamsAndWaitsForHandlers(t *testing.T) {
	// The first handler outlives its connection. Run abandons the second.
	for cleanup, want := range map[time.Duration]time.Duration{3 * time.Second: 3 * time.Second, time.Hour: time.Second + handlerExitTimeout} {
		t.Run(cleanup.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				a := NewAccess(AccessOptions{Open: true})
				s := serveAdmin(t, Admin{Access: a, API: streamRoutes(a, func(_ http.ResponseWriter, r *http.Request) {
					<-r.Context().Done()
					<-time.After(cleanup)
				})}, nil)
				s.stream(nil)
				start := time.Now()
				s.stop()
				if took := time.Since(start); took != want {
					t.Errorf("Run returned after %s, want %s", took, want)
				}
				<-time.After(cleanup)
			})
		})
	}
}
