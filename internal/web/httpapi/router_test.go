package httpapi

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

func TestDispatch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		reply := func(text string) http.HandlerFunc {
			return func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, text) }
		}
		const runs, html = "/v1/tenants/default/runs", "text/html,*/*"
		api := routes{runs: reply("api"), "/openapi.json": reply("api"), run1: reply("api"), "/livez": reply("api")}
		open, disabled := NewAccess(AccessOptions{Open: true}), NewAccess(AccessOptions{})
		servers := map[string]*pipeServer{
			"node":             serveAdmin(t, Admin{Access: open, API: api, Console: reply("console")}, acceptAll),
			"fold":             serveAdmin(t, Admin{Access: open, API: api, Console: reply("console")}, nil),
			"disabled":         serveAdmin(t, Admin{Access: disabled, API: api, Console: reply("console")}, acceptAll),
			"disabled, routes": serveAdmin(t, Admin{Access: disabled, Console: routes{"/": reply("console"), "/runs": reply("console")}}, acceptAll),
			"no handlers":      serveAdmin(t, Admin{Access: open}, acceptAll),
			"relay":            serveAdmin(t, Admin{}, nil),
		}
		const index = "/metrics\n/livez\n/readyz\n"
		const withHint = index + "To enable the console, " + howToEnable + "\n"
		for _, c := range []struct {
			server, method, path, accept string
			code                         int
			body                         string // the whole body of a 200, otherwise a part
		}{
			{"node", "GET", "/livez", html, 200, "ok\n"}, {"node", "POST", "/metrics", "", 405, ""}, {"node", "POST", "/readyz", "", 405, ""},
			{"node", "POST", run1, "", 202, ""}, {"node", "GET", run1, "", 405, ""},
			{"node", "DELETE", runs, "", 200, "api"}, {"node", "GET", "/openapi.json", "", 200, "api"},
			{"node", "GET", "/v1/nothing", html, 404, "no such path"},
			{"node", "GET", "/", html, 200, "console"}, {"node", "GET", "/", "*/*", 200, index + "For the console, open this URL in a browser.\n"},
			{"node", "POST", "/login", "", 200, "console"},
			{"fold", "GET", runs, "", 200, "api"}, {"fold", "GET", "/v1/nothing", html, 404, `"detail":"no such path"`},
			{"fold", "POST", newRun, "", 404, `"detail":"this process does not accept inputs`},
			{"disabled", "GET", runs, "", 200, "api"}, {"disabled", "GET", "/", "*/*", 200, withHint}, {"disabled", "GET", "/", html, 200, "console"},
			{"disabled", "POST", "/", html, 405, ""}, {"disabled", "GET", "/nothing", html, 404, ""},
			{"disabled, routes", "GET", "/runs", "", 200, "console"}, {"disabled, routes", "GET", "/", "", 200, withHint},
			{"disabled, routes", "GET", "/nothing", html, 404, ""},
			{"no handlers", "GET", "/", html, 200, index}, {"no handlers", "GET", runs, "", 404, "no such path"},
			{"relay", "GET", "/", html, 200, index}, {"relay", "GET", runs, "", 404, `"detail":"no such path"`},
		} {
			code, body, _ := servers[c.server].do(request{method: c.method, path: c.path, body: "1", header: headers("Accept", c.accept)})
			if code != c.code || !strings.Contains(body, c.body) || code == 200 && body != c.body {
				t.Errorf("%+v: %d %q", c, code, body)
			}
		}
	})
}

func TestPanicInAHandlerIsLoggedAsAnError(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var log testkit.Log
		broken := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("a bug") })
		s := serveAdmin(t, Admin{Access: NewAccess(AccessOptions{Open: true}), Console: broken}, nil,
			func(s *Server) { s.log = log.Logger() })

		c := s.pipes.dial()
		defer c.Close()
		if _, err := io.WriteString(c, "GET /runs?token=s3cret HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		if response, err := io.ReadAll(c); err != nil || len(response) > 0 {
			t.Errorf("got %q, %v; want a closed connection", response, err)
		}

		if log.Count("level=ERROR") != 1 || log.Count("panic: a bug") != 1 || log.Count("s3cret") != 0 {
			t.Errorf("the log is %q", &log)
		}
	})
}
