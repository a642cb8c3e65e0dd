package httpapi

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestSessionCookie(t *testing.T) {
	t.Parallel()
	a := NewAccess(bothTokens(t))
	for _, c := range []struct {
		host, origin, name string
		tls, secure        bool
	}{
		{"localhost:8420", "http://localhost:8420", "postrider_session_8420", false, false},
		{"[::1]:8422", "https://[::1]:8422", "postrider_session_8422", false, true},
		{"node.example", "", "postrider_session", true, true},
	} {
		r := adminRequest("POST", headers("Host", c.host))
		if c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		if c.tls {
			r.TLS = &tls.ConnectionState{}
		}
		got := loginCookie(t, a, r)
		if got.Name != c.name || got.Secure != c.secure || !got.HttpOnly || got.SameSite != http.SameSiteLaxMode || got.Path != "/" || got.MaxAge != 12*3600 {
			t.Errorf("%+v: %s", c, got)
		}
		// Neither a second cookie of that name nor a cached input token hides the session.
		header := bearer(inputSecret, "Host", c.host, "Cookie", c.name+"=other; "+c.name+"="+got.Value)
		if w := authorized(a, adminRequest("GET", header)); w.Code != 200 {
			t.Errorf("%+v: %d %s", c, w.Code, w.Body)
		}
	}
}

func TestFailedLoginSetsNoCookie(t *testing.T) {
	t.Parallel()
	for secret, want := range map[string]int{"": 401, "wrong": 401, inputSecret: 403} {
		w := httptest.NewRecorder()
		if p := NewAccess(bothTokens(t)).Login(w, adminRequest("POST", nil), secret); statusOf(p) != want || w.Header().Get("Set-Cookie") != "" {
			t.Errorf("%q: %+v %v", secret, p, w.Header())
		}
	}
}

func TestEndOfASessionEndsItsStreams(t *testing.T) {
	for name, c := range map[string]struct {
		end   func(t *testing.T, a *Access, session http.Header)
		after time.Duration
	}{
		"expiry": {func(*testing.T, *Access, http.Header) {}, 12 * time.Hour},
		"logout": {func(t *testing.T, a *Access, session http.Header) {
			w := httptest.NewRecorder()
			a.Logout(w, adminRequest("POST", session))
			if c, err := http.ParseSetCookie(w.Header().Get("Set-Cookie")); err != nil || c.MaxAge >= 0 {
				t.Errorf("the cookie is not deleted: %v", w.Header())
			}
		}, 0},
		"new login": {func(t *testing.T, a *Access, session http.Header) { login(t, a, "Cookie", session.Get("Cookie")) }, 0},
		"eviction": {func(t *testing.T, a *Access, session http.Header) {
			for range maxSessions - 1 {
				login(t, a)
			}
			if authorized(a, adminRequest("GET", session)).Code != 200 {
				t.Error("the session ended below the limit")
			}
			login(t, a)
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				a := NewAccess(bothTokens(t))
				session, start := login(t, a), time.Now()
				stream := serveAdmin(t, Admin{Access: a, API: streamRoutes(a, untilCancelled)}, nil).stream(session)
				c.end(t, a, session)
				if _, err := io.ReadAll(stream); err != nil || time.Since(start) != c.after {
					t.Errorf("the stream ended after %s with error %v", time.Since(start), err)
				}
				if code := authorized(a, adminRequest("GET", session)).Code; code != 401 {
					t.Errorf("the ended session got %d", code)
				}
			})
		})
	}
}

func TestLogoutKeepsOtherSessionsAndIgnoresOtherSites(t *testing.T) {
	t.Parallel()
	a := NewAccess(bothTokens(t))
	session := login(t, a)
	a.Logout(httptest.NewRecorder(), adminRequest("POST", login(t, a)))
	w := httptest.NewRecorder()
	a.Logout(w, adminRequest("POST", headers("Cookie", session.Get("Cookie"), "Sec-Fetch-Site", "same-site")))
	if code := authorized(a, adminRequest("GET", session)).Code; code != 200 || w.Header().Get("Set-Cookie") != "" {
		t.Errorf("%d %v", code, w.Header())
	}
}
