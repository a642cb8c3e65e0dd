package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"postrider/executor"
	"postrider/internal/test/testkit"
)

// serveBehindProxy serves a console whose pages print their paths, and the input routes.
func serveBehindProxy(t *testing.T, public string, o AccessOptions) *pipeServer {
	if public != "" {
		o.PublicURL, _ = url.Parse(public)
	}
	a := NewAccess(o)
	show := func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, BasePath(r), " ", r.URL.EscapedPath()) }
	console := routes{"/": show, "/fleet": show, "/fleet/a/b": show, "/login": func(w http.ResponseWriter, r *http.Request) {
		if p := a.Login(w, r, adminSecret); p != nil {
			p.Write(w)
		}
	}}
	return serveAdmin(t, Admin{Access: a, Console: console}, acceptAll)
}

func TestRoutesWorkWithAndWithoutThePublicPath(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for _, c := range []struct{ base, path, want string }{
			{"", "/fleet", "/fleet"},
			{"/a/K%C3%B6ln", "/fleet", "/fleet"},
			{"/a/K%C3%B6ln", "/a/K%c3%b6ln/fleet", "/fleet"},
			{"/a/K%C3%B6ln", "/a/K%C3%B6ln", "/"},
			{"/a", "/a/", "/"},
			{"/a", "/a/fleet/a%2Fb", "/fleet/a%2Fb"},
			{"/fle", "/fleet", "/fleet"},
			{"/fleet", "/fleet", "/fleet"}, // the proxy has removed the public path
			{"/fleet", "/fleet/fleet", "/fleet"},
		} {
			s := serveBehindProxy(t, "https://gw.example"+c.base, bothTokens(t))
			if got, _ := s.expect(200, request{method: "GET", path: c.path}); got != c.base+" "+c.want {
				t.Errorf("%+v: got %q", c, got)
			}

			_, header := s.expect(202, request{path: c.base + run1, body: "1", header: bearer(inputSecret)})
			if got := header.Get("Location"); got != c.base+run1+"/i" {
				t.Errorf("%+v: Location is %s", c, got)
			}
		}
	})
}

func TestPublicOriginIsAccepted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const public = "https://gw.example:8443"
		forwarded := []string{"X-Forwarded-Host", "gw.example:8443", "X-Forwarded-Proto", "https",
			"Forwarded", `host="gw.example:8443";proto=https`}
		for _, c := range []struct {
			public, origin string
			more           []string
			refusal        string // "" if the request is accepted
		}{
			{public: public, origin: public},
			{public: public + "/edge", origin: public, more: []string{"Host", "gw.example"}},
			{public: "https://gw.example:443", origin: "https://gw.example"},
			{public: public, origin: "http://localhost", more: []string{"Host", "localhost"}},
			{public: public, origin: "http://gw.example:8443", refusal: "correct that flag"},
			{public: public, origin: "https://gw.example", refusal: "correct that flag"},
			{public: public, origin: public + "0", refusal: "correct that flag"},
			{public: public, origin: public, more: []string{"Sec-Fetch-Site", "same-site"}, refusal: "cross-site"},
			{origin: public, more: forwarded, refusal: "reverse proxy has changed that header, restart this process with --public-url"},
			{origin: public, more: []string{"Sec-Fetch-Site", "cross-site"}, refusal: `are not allowed"`},
			{origin: "null", refusal: `are not allowed"`},
		} {
			s := serveBehindProxy(t, c.public, bothTokens(t))

			for _, path := range []string{"/login", run1} {
				header := bearer(inputSecret, append(c.more, "Origin", c.origin)...)
				code, body, _ := s.do(request{path: path, body: "1", header: header})
				if (code == 403) != (c.refusal != "") || code > 202 && code != 403 || !strings.Contains(body, c.refusal) {
					t.Errorf("%+v at %s: %d %s", c, path, code, body)
				}
			}
		}
	})
}

func TestSessionCookieBehindAProxy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := serveBehindProxy(t, "https://gw.example:8443/edge", bothTokens(t))
		for _, c := range []struct{ host, origin, want string }{
			{"gw.example:8443", "https://gw.example:8443", "postrider_session_8443 /edge true"},
			{"gw.example", "https://gw.example:8443", "postrider_session_8443 /edge true"},
			{"127.0.0.1:8420", "https://gw.example:8443", "postrider_session_8420_8443 /edge true"},
			{"127.0.0.1:8420", "http://127.0.0.1:8420", "postrider_session_8420_8443 / false"},
		} {
			_, header := s.expect(200, request{path: "/edge/login", header: headers("Host", c.host, "Origin", c.origin)})
			cookie, err := http.ParseSetCookie(header.Get("Set-Cookie"))
			if err != nil || fmt.Sprint(cookie.Name, " ", cookie.Path, " ", cookie.Secure) != c.want {
				t.Errorf("%+v: %v, %v", c, cookie, err)
			}
		}
	})
}

func TestPublicURLWithoutAnInputTokenIsReported(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for want, inputToken := range []*Token{token(t, inputSecret), nil} {
			var log testkit.Log
			a := NewAccess(AccessOptions{InputToken: inputToken, PublicURL: &url.URL{Scheme: "https", Host: "gw.example"}})
			s := serveAdmin(t, Admin{Access: a}, acceptAll, func(s *Server) { s.log = log.Logger() })
			s.expect(200, request{method: "GET", path: "/livez"})
			if log.Count("refusing all inputs over HTTP") != want {
				t.Errorf("want %d warnings: %s", want, log.String())
			}
		}
	})
}

func TestWaitEndsBeforeTheDefaultTimeoutOfNginx(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		wait := func(ctx context.Context, _ executor.Submitted, limit time.Duration) ([]byte, error) {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			<-ctx.Done()
			return nil, nil
		}
		s := serveAdmin(t, Admin{Access: NewAccess(AccessOptions{Open: true}), Wait: wait}, acceptAll)

		for version, want := range map[string]time.Duration{"1.0": 50 * time.Second, "1.1": 5 * time.Minute} {
			c, began := s.dial(), time.Now()
			fmt.Fprintf(c, "POST %s?wait=5m HTTP/%s\r\nHost: localhost\r\nConnection: close\r\n"+
				"Content-Type: application/json\r\nContent-Length: 1\r\n\r\n1", run1, version)
			response, _ := io.ReadAll(c)
			if took := time.Since(began); took != want || !strings.Contains(string(response), " 202 ") {
				t.Errorf("HTTP/%s: after %s: %s", version, took, response)
			}
		}
	})
}
