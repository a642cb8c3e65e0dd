package httpapi

import (
	"fmt"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

func TestWrongTokensAreThrottled(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var log testkit.Log
		o := bothTokens(t)
		o.Logger = log.Logger()
		a := NewAccess(o)
		session := login(t, a)
		try := func(secret string, want int, retryAfter string) {
			t.Helper()
			if w := authorized(a, adminRequest("GET", bearer(secret))); w.Code != want || w.Header().Get("Retry-After") != retryAfter {
				t.Fatalf("%q: %d %v, want %d and Retry-After %q", secret, w.Code, w.Header(), want, retryAfter)
			}
		}
		for range 20 { // none of these is a guess
			authorized(a, adminRequest("GET", nil))
			authorized(a, adminRequest("GET", headers("Cookie", "postrider_session_8420=stale")))
			authorized(a, adminRequest("GET", bearer("guess", "Sec-Fetch-Site", "cross-site")))
			try(inputSecret, 403, "")
		}
		for range 5 { // logins and headers share the burst, and the right token does not refill it
			try(adminSecret, 200, "")
			try("guess", 401, "")
			if p := a.Login(httptest.NewRecorder(), adminRequest("POST", nil), "guess"); statusOf(p) != 401 {
				t.Fatalf("login: %+v", p)
			}
		}
		try("guess", 429, "6")
		try(adminSecret, 429, "6")
		if p := a.Login(httptest.NewRecorder(), adminRequest("POST", nil), adminSecret); statusOf(p) != 429 {
			t.Errorf("login while throttled: %+v", p)
		}
		if code := authorized(a, adminRequest("GET", session)).Code; code != 200 {
			t.Errorf("an existing session got %d", code)
		}
		<-time.After(5500 * time.Millisecond)
		try("guess", 429, "1")
		<-time.After(500 * time.Millisecond)
		try(adminSecret, 200, "")
		try("guess", 401, "")
		try("guess", 429, "6")
		if text := log.String(); log.Count("throttling") != 1 || strings.Contains(text, "guess") || strings.Contains(text, adminSecret) {
			t.Errorf("logged %s", text)
		}
		<-time.After(time.Hour) // a long pause earns no more than the burst
		for range 10 {
			try("guess", 401, "")
		}
		try("guess", 429, "6")
	})
}

func TestThrottleIsPerAddress(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for _, c := range []struct {
			guesser, other string
			want           int
		}{
			{"192.0.2.1:1", "192.0.2.1:2", 429}, {"192.0.2.1:1", "[::ffff:192.0.2.1]:1", 429}, {"192.0.2.1:1", "192.0.2.2:1", 200},
			{"[2001:db8::1]:1", "[2001:db8::ffff:0:0:1]:1", 429}, {"[2001:db8::1]:1", "[2001:db8:0:1::1]:1", 200},
			{"[fe80::1%eth0]:1", "[fe80::2%eth0]:1", 429},
		} {
			a := NewAccess(bothTokens(t))
			for i := range failureBurst {
				r := adminRequest("GET", bearer("guess", "X-Forwarded-For", fmt.Sprint("198.51.100.", i)))
				r.RemoteAddr = c.guesser
				authorized(a, r)
			}
			r := adminRequest("GET", bearer(adminSecret))
			r.RemoteAddr = c.other
			if code := authorized(a, r).Code; code != c.want {
				t.Errorf("%+v: %d", c, code)
			}
		}
	})
}

func TestConcurrentGuessesShareTheBurst(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a := NewAccess(bothTokens(t))
		var guessing sync.WaitGroup
		var considered atomic.Int64
		for range 500 {
			guessing.Go(func() {
				if authorized(a, adminRequest("GET", bearer("guess"))).Code != 429 {
					considered.Add(1)
				}
			})
		}
		guessing.Wait()
		if n := considered.Load(); n != 10 {
			t.Errorf("%d guesses were considered", n)
		}
	})
}

func TestManyAddressesUseBoundedMemoryAndFreeNoClient(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var l failureLimiter
		throttled := netip.MustParsePrefix("192.0.2.1/32")
		for range failureBurst {
			l.attempt(throttled, false)
		}
		addr := netip.MustParseAddr("198.18.0.0")
		for range maxFailureClients + 100 {
			addr = addr.Next()
			l.attempt(netip.PrefixFrom(addr, 32), false)
		}
		if delay := l.attempt(throttled, true); delay == 0 || len(l.fullAt) > maxFailureClients {
			t.Errorf("delay %s, %d clients", delay, len(l.fullAt))
		}
	})
}

func TestInputRoutesAreThrottledSeparately(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a := NewAccess(bothTokens(t))
		s := serveAdmin(t, Admin{Access: a, API: streamRoutes(a, untilCancelled)}, acceptAll)
		for range failureBurst / 2 {
			s.expect(401, request{body: "1"})
			s.expect(401, request{body: "1", header: bearer("guess")})
			s.expect(401, request{path: run1 + "?wait=1s", body: "1", header: bearer("guess")})
		}
		for _, r := range []request{{body: "1"}, {path: run1 + "?wait=1s", body: "1"}, {method: "GET", path: run1 + "/i"}, {path: "/v1/nothing"}} {
			r.header = bearer(adminSecret)
			s.expect(429, r)
		}
		s.expect(202, request{body: "1", header: bearer(inputSecret)})
		s.stream(bearer(adminSecret))
	})
}

// Without an admin token there is nothing new to protect, and an open route must stay open.
func TestInputRoutesThatAreNotThrottled(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for want, o := range map[int]AccessOptions{401: {InputToken: token(t, inputSecret)}, 202: {}} {
			s := serveAdmin(t, Admin{Access: NewAccess(o)}, acceptAll)
			for range 2 * failureBurst {
				s.do(request{path: run1 + "?wait=1s", body: "1", header: bearer("guess")})
				s.expect(want, request{body: "1", header: bearer("guess")})
			}
		}
	})
}
