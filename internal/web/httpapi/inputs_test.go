package httpapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/executor"
	"postrider/internal/test/testkit"
)

// TestRejectedRequests checks the status and field of each kind of rejection, on a real store. No rejected input is stored.
func TestRejectedRequests(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	for _, r := range []request{
		{body: `1`, header: headers("Idempotency-Key", "taken")},
		{path: "/v1/tenants/default/agents/a/runs/over/inputs", body: `1`},
		{path: "/v1/tenants/default/agents/a/runs/theirs/inputs", body: `1`},
	} {
		if code, body, _ := r.send(t, addr); code != 202 {
			t.Fatalf("%d %s", code, body)
		}
	}
	execSQL(t, node.Store, "UPDATE run SET status = 'done' WHERE name = 'over'")
	execSQL(t, node.Store, "UPDATE run SET agent = 'b' WHERE name = 'theirs'")
	before := queryString(t, node.Store, "SELECT count(*) FROM inbox")

	const tenants = "/v1/tenants/default/agents/a"
	for _, c := range []struct {
		name   string
		r      request
		code   int
		field  string
		detail string // substring of the detail
	}{
		{"tenant", request{path: "/v1/tenants/a%20b/agents/a/runs/r/inputs", body: `1`}, 400, "tenant", "has a character other than"},
		{"no tenant", request{path: "/v1/tenants//agents/a/runs/r/inputs", body: `1`}, 400, "tenant", "is empty"},
		{"agent", request{path: "/v1/tenants/default/agents/a.b/runs/r/inputs", body: `1`}, 400, "agent", "has a character other than"},
		{"node", request{path: "/v1/tenants/default/agents/a@b.c/runs/r/inputs", body: `1`}, 400, "agent", "node"},
		{"no node", request{path: "/v1/tenants/default/agents/a@/runs/r/inputs", body: `1`}, 400, "agent", "node"},
		{"run", request{path: tenants + "/runs/~node/inputs", body: `1`}, 400, "run", "is reserved"},
		{"run with a line break", request{path: tenants + "/runs/a%0Ab/inputs", body: `1`}, 400, "run", "control character"},
		{"reserved id", request{body: `1`, header: headers("Idempotency-Key", "pr:n/t/r/c")}, 400, "Idempotency-Key", "pr:"},
		{"long id", request{body: `1`, header: headers("Idempotency-Key", strings.Repeat("i", 513))}, 400, "Idempotency-Key", "513 bytes"},
		{"id in Latin-1", request{body: `1`, header: headers("Idempotency-Key", "caf\xe9")}, 400, "Idempotency-Key", "UTF-8"},
		{"control character in the id", request{body: `1`, header: headers("Idempotency-Key", "a\u0085b")}, 400, "Idempotency-Key", "control character"},
		{"empty id", request{body: `1`, header: headers("Idempotency-Key", "")}, 400, "Idempotency-Key", "is empty"},
		{"quoted empty id", request{body: `1`, header: headers("Idempotency-Key", `""`)}, 400, "Idempotency-Key", "is empty"},
		{"open quote", request{body: `1`, header: headers("Idempotency-Key", `"a`)}, 400, "Idempotency-Key", "is unterminated"},
		{"backslash at the end", request{body: `1`, header: headers("Idempotency-Key", `"a\`)}, 400, "Idempotency-Key", "is unterminated"},
		{"wrong escape", request{body: `1`, header: headers("Idempotency-Key", `"a\n"`)}, 400, "Idempotency-Key", "backslash"},
		{"parameters of the id", request{body: `1`, header: headers("Idempotency-Key", `"a";b=1`)}, 400, "Idempotency-Key", "follows"},
		{"two ids", request{body: `1`, header: headers("Idempotency-Key", "a", "Idempotency-Key", "b")}, 400, "Idempotency-Key", "more than once"},
		{"empty type", request{path: run1 + "?type=", body: `1`}, 400, "type", "0 bytes"},
		{"control character in the type", request{path: run1 + "?type=a%0Ab", body: `1`}, 400, "type", "control character"},
		{"two types", request{path: run1 + "?type=a&type=b", body: `1`}, 400, "type", "more than once"},
		{"invalid duration", request{path: run1 + "?in=soon", body: `1`}, 400, "in", "such as 90s or 5m"},
		{"empty duration", request{path: run1 + "?in=", body: `1`}, 400, "in", "such as 90s or 5m"},
		{"negative duration", request{path: run1 + "?in=-5m", body: `1`}, 400, "in", "negative"},
		{"invalid time", request{path: run1 + "?at=tomorrow", body: `1`}, 400, "at", "2026-01-31T12:00:00Z"},
		{"no offset", request{path: run1 + "?at=2030-01-31+12:00:00", body: `1`}, 400, "at", "has no offset"},
		{"Unix time", request{path: run1 + "?at=1796058084173", body: `1`}, 400, "at", "looks like Unix time in milliseconds (2026-"},
		{"early year", request{path: run1 + "?at=1969-01-31T12:00:00Z", body: `1`}, 400, "at", "1970 to 9999"},
		{"year 10000 in UTC", request{path: run1 + "?at=9999-12-31T23:59:59-01:00", body: `1`}, 400, "at", "1970 to 9999"},
		{"in and at", request{path: run1 + "?in=5m&at=2030-01-31T12:00:00Z", body: `1`}, 400, "at", "mutually exclusive"},
		{"unknown parameter", request{path: run1 + "?typ=x", body: `1`}, 400, "typ", "unknown parameter"},
		{"unknown parameter with a format verb", request{path: run1 + "?%25s=x", body: `1`}, 400, "%s", "%s: unknown parameter"},
		{"unknown parameter with markup", request{path: run1 + "?%3Cscript%3E=x", body: `1`}, 400, "<script>", "unknown parameter"},
		{"semicolon", request{path: run1 + "?in=5m;type=x", body: `1`}, 400, "", "query is malformed"},
		{"broken escape in the query", request{path: run1 + "?type=%zz", body: `1`}, 400, "", "query is malformed"},
		{"no data", request{}, 400, "data", "is not JSON"},
		{"invalid JSON", request{body: "{\"a\": 1,}"}, 400, "data", "at byte"},
		{"two values", request{body: `1 2`}, 400, "data", "is not JSON"},
		{"only a byte order mark", request{body: "\ufeff"}, 400, "data", "is not JSON"},
		{"too deep", request{body: strings.Repeat("[", 10_001) + strings.Repeat("]", 10_001)}, 400, "data", "is not JSON"},
		{"query on the status route", request{method: "GET", path: run1 + "/taken?data=1"}, 400, "", "no query parameters"},

		{"unknown agent", request{path: "/v1/tenants/default/agents/nobody/runs/r/inputs", body: `1`}, 404, "", "nobody"},
		{"unknown agent, new run", request{path: "/v1/tenants/default/agents/nobody/inputs", body: `1`}, 404, "", "nobody"},
		{"unknown input", request{method: "GET", path: run1 + "/i"}, 404, "", "not found"},
		{"unknown run", request{method: "GET", path: tenants + "/runs/unknown/inputs/taken"}, 404, "", "not found"},
		{"invalid run name", request{method: "GET", path: tenants + "/runs/a%00b/inputs/taken"}, 404, "", "not found"},
		{"invalid id", request{method: "GET", path: run1 + "/%ff%00"}, 404, "", "not found"},
		{"other agent", request{method: "GET", path: "/v1/tenants/default/agents/b/runs/run-1/inputs/taken"}, 404, "", "not found"},
		{"unknown path", request{path: "/v1/tenants/default", body: `1`}, 404, "", "no such path"},
		{"no id", request{path: run1 + "/", body: `1`}, 404, "", "no such path"},
		{"no run", request{path: tenants + "/runs//inputs", body: `1`}, 404, "", "no such path"},
		{"longer path", request{path: run1 + "/i/data", body: `1`}, 404, "", "no such path"},
		{"slashes", request{path: "/v1//tenants/default/agents/a/inputs", body: `1`}, 404, "", "no such path"},
		{"dots", request{path: run1 + "/../inputs", body: `1`}, 404, "", "no such path"},

		{"method", request{method: "PUT", body: `1`}, 405, "", "POST"},
		{"options", request{method: "OPTIONS", header: headers("Access-Control-Request-Method", "POST")}, 405, "", "POST"},
		{"inputs cannot be listed", request{method: "GET"}, 405, "", "POST"},
		{"POST to the status route", request{path: run1 + "/taken", body: `1`}, 405, "", "GET"},

		{"id with other data", request{body: `2`, header: headers("Idempotency-Key", "taken")}, 409, "", "other content"},
		{"id with another type", request{path: run1 + "?type=x", body: `1`, header: headers("Idempotency-Key", "taken")}, 409, "", "other content"},
		{"done run", request{path: tenants + "/runs/over/inputs", body: `1`}, 409, "", "accepts no input"},
		{"other agent's run", request{path: tenants + "/runs/theirs/inputs", body: `1`}, 409, "", "belongs to agent b"},

		{"too large", request{body: strings.Repeat(" ", maxBody) + "1"}, 413, "data", "8388608"},

		{"two content types", request{body: `1`, header: headers("Content-Type", "application/json", "Content-Type", "application/json")}, 415, "Content-Type", ""},
		{"CloudEvents in another format", request{body: `1`, header: headers("Content-Type", "application/cloudevents+avro")}, 415, "Content-Type", ""},
		{"charset", request{body: `1`, header: headers("Content-Type", "application/json; charset=utf-16")}, 415, "Content-Type", ""},
		{"Latin-1", request{body: "\"K\xf6ln\""}, 415, "Content-Type", "the text is not UTF-8"},
		{"compressed", request{body: `1`, header: headers("Content-Encoding", "br")}, 415, "Content-Encoding", "gzip"},
		{"not gzip", request{body: `1`, header: headers("Content-Encoding", "gzip")}, 400, "data", "Content-Encoding"},
		{"truncated gzip", request{body: gzipped("1")[:20], header: headers("Content-Encoding", "gzip")},
			400, "data", "Content-Encoding"},
		{"too large after gzip", request{body: gzipped(strings.Repeat(" ", maxBody) + "1"),
			header: headers("Content-Encoding", "gzip")}, 413, "data", "8388608"},
		{"too large as JSON", request{body: strings.Repeat("\n", maxBody/2), header: headers("Content-Type", "text/plain")},
			413, "data", "as JSON"},
		{"curl -d with invalid JSON", request{body: `{"a=": 1,}`, header: headers("Content-Type", formType)}, 400, "data", "at byte"},
		{"no boundary", request{body: `1`, header: headers("Content-Type", "multipart/form-data")}, 400, "data", "boundary"},

		{"foreign host", request{body: `1`, header: headers("Host", "evil.example:8420")}, 403, "", "Host"},
		{"host that looks like an address", request{body: `1`, header: headers("Host", "127.0.0.1.evil.example")}, 403, "", "Host"},
		{"foreign origin", request{body: `1`, header: headers("Origin", "http://evil.example")}, 403, "", "Origin"},
		{"another port's origin", request{body: `1`, header: headers("Origin", "http://127.0.0.1:1")}, 403, "", "Origin"},
		{"origin with another scheme", request{body: `1`, header: headers("Origin", "https://"+addr)}, 403, "", "Origin"},
		{"origin with this one as a prefix", request{body: `1`, header: headers("Origin", "http://"+addr+".evil.example")}, 403, "", "Origin"},
		{"opaque origin", request{body: `1`, header: headers("Origin", "null")}, 403, "", "Origin"},
		{"two origins", request{body: `1`, header: headers("Origin", "http://"+addr, "Origin", "http://"+addr)}, 403, "", "Origin"},
		{"another site", request{body: `1`, header: headers("Sec-Fetch-Site", "cross-site")}, 403, "", "site"},
		{"same site, another origin", request{method: "GET", path: run1 + "/taken", header: headers("Sec-Fetch-Site", "same-site")}, 403, "", "site"},
	} {
		t.Run(c.name, func(t *testing.T) {
			code, body, header := c.r.send(t, addr)
			var p Problem
			if err := json.Unmarshal([]byte(body), &p); err != nil {
				t.Fatalf("%d %q: %v", code, body, err)
			}
			if code != c.code || p.Field != c.field || !strings.Contains(p.Detail, c.detail) {
				t.Errorf("%d %s, want %d about %q with %q", code, body, c.code, c.field, c.detail)
			}
			if p.Type != "about:blank" || p.Status != code || p.Title != http.StatusText(code) || strings.Contains(body, "<") {
				t.Errorf("%s", body)
			}
			for name, want := range map[string]string{"Content-Type": "application/problem+json", "X-Content-Type-Options": "nosniff",
				"Cache-Control": "no-store", "Access-Control-Allow-Origin": "", "Location": "", "Retry-After": ""} {
				if got := header.Get(name); got != want {
					t.Errorf("%s: %q, want %q", name, got, want)
				}
			}
			if allow := header.Get("Allow"); (code == 405) != (allow != "") {
				t.Errorf("Allow: %q", allow)
			}
		})
	}
	if after := queryString(t, node.Store, "SELECT count(*) FROM inbox"); after != before {
		t.Errorf("%s inputs are stored, want %s as before", after, before)
	}
}

// TestAccepted checks each form of valid request and the values that are stored for it.
func TestAccepted(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	const trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	addr := serveInputs(t, Inputs{Node: node}, func(s *Server) { s.host = "gateway.lan" })
	for _, c := range []struct {
		name string
		r    request
		want string // type, ID, trace
	}{
		{"plain", request{header: headers("Idempotency-Key", "1")}, "message 1 "},
		{"all", request{path: run1 + "?type=order%20placed&in=1h", header: headers("Idempotency-Key", "2", "Traceparent", trace)}, "order placed 2 " + trace},
		{"quoted id", request{header: headers("Idempotency-Key", `"a \"b\" \\ "`)}, `message a "b" \  `},
		{"charset", request{header: headers("Content-Type", "Application/JSON;charset=UTF-8", "Idempotency-Key", "3")}, "message 3 "},
		{"invalid trace", request{header: headers("Idempotency-Key", "4", "Traceparent", "00-0-0-0")}, "message 4 "},
		{"same origin", request{header: headers("Idempotency-Key", "5", "Origin", "http://"+addr, "Sec-Fetch-Site", "same-origin")}, "message 5 "},
		{"localhost", request{header: headers("Idempotency-Key", "6", "Host", "LocalHost:1")}, "message 6 "},
		{"default port", request{header: headers("Idempotency-Key", "7", "Host", "localhost:80", "Origin", "http://localhost")}, "message 7 "},
		{"IPv6", request{header: headers("Idempotency-Key", "8", "Host", "[::1]:8420")}, "message 8 "},
		{"IPv6 without a port", request{header: headers("Idempotency-Key", "9", "Host", "[::1]")}, "message 9 "},
		{"address of another interface", request{header: headers("Idempotency-Key", "10", "Host", "192.0.2.1")}, "message 10 "},
		{"listen host name", request{header: headers("Idempotency-Key", "11", "Host", "Gateway.lan:80")}, "message 11 "},
		{"user-initiated request", request{header: headers("Idempotency-Key", "12", "Sec-Fetch-Site", "none")}, "message 12 "},
	} {
		c.r.body = `{"n":1}`
		code, body, header := c.r.send(t, addr)
		var out executor.Submitted
		if err := json.Unmarshal([]byte(body), &out); err != nil || code != 202 || out.Tenant != "default" || out.Run != "run-1" || out.Duplicate {
			t.Errorf("%s: %d %s", c.name, code, body)
			continue
		}
		got := queryString(t, node.Store, "SELECT type || ' ' || input_id || ' ' || COALESCE(trace, '') FROM inbox WHERE input_id = ? AND source = 'http'", out.ID)
		if got != c.want {
			t.Errorf("%s: stored %q, want %q", c.name, got, c.want)
		}
		if code, body, _ := (request{method: "GET", path: header.Get("Location")}).send(t, addr); code != 200 {
			t.Errorf("%s: Location %s: %d %s", c.name, header.Get("Location"), code, body)
		}
	}

	// A missing run name and ID are both generated, and the due time honors its UTC offset.
	code, body, header := request{path: "/v1/tenants/t-1/agents/a/inputs?at=2031-01-31T12:00:00.5%2B01:00", body: "1"}.send(t, addr)
	var out executor.Submitted
	if err := json.Unmarshal([]byte(body), &out); err != nil || code != 202 || out.Tenant != "t-1" || len(out.Run) != 26 || len(out.ID) != 26 {
		t.Fatalf("%d %s", code, body)
	}
	if want := "/v1/tenants/t-1/agents/a/runs/" + out.Run + "/inputs/" + out.ID; header.Get("Location") != want {
		t.Errorf("Location %s, want %s", header.Get("Location"), want)
	}
	if at, want := queryString(t, node.Store, "SELECT at_us FROM inbox WHERE run_name = ?", out.Run),
		fmt.Sprint(time.Date(2031, 1, 31, 11, 0, 0, 500_000_000, time.UTC).UnixMicro()); at != want {
		t.Errorf("due at %s, want %s", at, want)
	}
}

// An input for another node is addressed as NAME@NODE, like an agent's commands.
func TestInputForAnotherNode(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	code, body, header := request{path: "/v1/tenants/default/agents/b@n2/runs/r/inputs", body: `1`, header: headers("Idempotency-Key", "i")}.send(t, addr)
	if code != 202 || header.Get("Location") != "/v1/tenants/default/agents/b@n2/runs/r/inputs/i" {
		t.Fatalf("%d %s %v", code, body, header)
	}
	if got := queryString(t, node.Store, "SELECT agent || '@' || node FROM inbox"); got != "b@n2" {
		t.Errorf("the input is addressed to %s, want b@n2", got)
	}
	for path, want := range map[string]int{header.Get("Location"): 200, "/v1/tenants/default/agents/b/runs/r/inputs/i": 200,
		"/v1/tenants/default/agents/b@n3/runs/r/inputs/i": 404} {
		if code, body, _ := (request{method: "GET", path: path}).send(t, addr); code != want {
			t.Errorf("%s: %d %s", path, code, body)
		}
	}
}

// JSON that parsers tend to normalize is stored byte for byte.
func TestBytesAreKept(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	for i, data := range []string{
		`9007199254740993`, `0.10`, `-0.0`, `1E400`, `"\ud800"`, `"\udc00\ud800"`, `{"a":1,"a":2}`, `{"":{}}`, " \r\n\t{ \"a\" : [ ] } \n",
		`"<&>\u003c\/"`, "\"\u2028\u007f\"", `"` + strings.Repeat("x", 300_000) + `"`, strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000),
	} {
		id := fmt.Sprint(i)
		if code, body, _ := (request{body: data, header: headers("Idempotency-Key", id)}).send(t, addr); code != 202 {
			t.Errorf("%.40q: %d %s", data, code, body)
		} else if got := queryString(t, node.Store, "SELECT data FROM inbox WHERE input_id = ?", id); got != data {
			t.Errorf("%.40q became %.40q", data, got)
		}
	}
}

// When many clients send the same input concurrently, one request stores it and the others are reported as duplicates.
func TestOneIDCountsOnce(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	const senders = 20
	answers := make(chan string, senders)
	var wg sync.WaitGroup
	begin := make(chan struct{})
	for i := range senders {
		wg.Go(func() {
			<-begin
			key := "order 17"
			if i%2 == 0 {
				key = `"order 17"` // the same ID, quoted
			}
			code, body, header := request{body: `{"n":1}`, header: headers("Idempotency-Key", key)}.send(t, addr)
			answers <- fmt.Sprint(code, " ", header.Get("Location"), " ", body)
		})
	}
	close(begin)
	wg.Wait()
	close(answers)
	count := map[string]int{}
	for a := range answers {
		count[a]++
	}
	answer := "202 " + run1 + "/order%2017 "
	first := answer + `{"tenant":"default","run":"run-1","id":"order 17","duplicate":false}` + "\n"
	again := answer + `{"tenant":"default","run":"run-1","id":"order 17","duplicate":true}` + "\n"
	if count[first] != 1 || count[again] != senders-1 {
		t.Errorf("%v", count)
	}
	if n := queryString(t, node.Store, "SELECT count(*) FROM inbox"); n != "1" {
		t.Errorf("%s inputs", n)
	}
}

func TestTraceparent(t *testing.T) {
	t.Parallel()
	const trace, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	for given, want := range map[string]string{
		"00-" + trace + "-" + parent + "-01":                   "00-" + trace + "-" + parent + "-01",
		"00-" + trace + "-" + parent + "-ff":                   "00-" + trace + "-" + parent + "-ff",
		"cc-" + trace + "-" + parent + "-01":                   "00-" + trace + "-" + parent + "-01",
		"cc-" + trace + "-" + parent + "-01-more":              "00-" + trace + "-" + parent + "-01",
		"cc-" + trace + "-" + parent + "-01.more":              "",
		"00-" + trace + "-" + parent + "-01-more":              "",
		"ff-" + trace + "-" + parent + "-01":                   "",
		"00-" + trace + "-" + parent + "-0":                    "",
		"00-" + trace + "-" + parent + "_01":                   "",
		"00_" + trace + "-" + parent + "-01":                   "",
		"00-" + trace + "_" + parent + "-01":                   "",
		"00-" + strings.ToUpper(trace) + "-" + parent + "-01":  "",
		"00-" + strings.Repeat("0", 32) + "-" + parent + "-01": "",
		"00-" + trace + "-" + strings.Repeat("0", 16) + "-01":  "",
		"0g-" + trace + "-" + parent + "-01":                   "",
		"00-" + trace + "-" + parent + "-0\u00e9":              "",
		"": "",
	} {
		if got := traceparent(http.Header{"Traceparent": {given}}); got != want {
			t.Errorf("%q: %q, want %q", given, got, want)
		}
	}
	one := "00-" + trace + "-" + parent + "-01"
	if got := traceparent(http.Header{"Traceparent": {one, one}}); got != "" {
		t.Errorf("two: %q", got)
	}
}

// TestRawRequests checks requests that no client library would send.
func TestRawRequests(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	const start = "POST " + run1 + " HTTP/1.1\r\n"
	const tail = "Content-Type: application/json\r\nConnection: close\r\n"
	for _, c := range []struct{ name, text, want string }{
		{"valid", start + "Host: localhost\r\n" + tail + "Content-Length: 1\r\n\r\n1", "202"},
		{"no host", start + tail + "Content-Length: 1\r\n\r\n1", "400"},
		{"empty host", start + "Host:\r\n" + tail + "Content-Length: 1\r\n\r\n1", "403"},
		{"HTTP/1.0 without a host", "POST " + run1 + " HTTP/1.0\r\n" + tail + "Content-Length: 1\r\n\r\n1", "403"},
		{"two hosts", start + "Host: localhost\r\nHost: evil.example\r\n" + tail + "Content-Length: 1\r\n\r\n1", "400"},
		{"host in the target", "POST http://evil.example" + run1 + " HTTP/1.1\r\nHost: localhost\r\n" + tail + "Content-Length: 1\r\n\r\n1", "403"},
		{"IP address as an integer", start + "Host: 2130706433\r\n" + tail + "Content-Length: 1\r\n\r\n1", "403"},
		{"user in the host", start + "Host: localhost@evil.example\r\n" + tail + "Content-Length: 1\r\n\r\n1", "400"},
		{"trailing dot in the host", start + "Host: localhost.\r\n" + tail + "Content-Length: 1\r\n\r\n1", "403"},
		{"chunked", start + "Host: localhost\r\n" + tail + "Transfer-Encoding: chunked\r\n\r\n2\r\n[1\r\n2\r\n,2\r\n1\r\n]\r\n0\r\n\r\n", "202"},
		{"chunked, and a length", start + "Host: localhost\r\n" + tail + "Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n1\r\n0\r\n\r\n", "202"},
		{"broken chunk", start + "Host: localhost\r\n" + tail + "Transfer-Encoding: chunked\r\n\r\nx\r\n", "400"},
		{"two lengths", start + "Host: localhost\r\n" + tail + "Content-Length: 1\r\nContent-Length: 2\r\n\r\n12", "400"},
		{"negative length", start + "Host: localhost\r\n" + tail + "Content-Length: -1\r\n\r\n", "400"},
		{"no body", start + "Host: localhost\r\n" + tail + "\r\n", "400"},
		{"length beyond the limit", start + "Host: localhost\r\n" + tail + "Content-Length: 8388609\r\n\r\n", "413"},
		{"maximum int64 length", start + "Host: localhost\r\n" + tail + "Content-Length: 9223372036854775807\r\n\r\n", "413"},
		{"unknown expectation", start + "Host: localhost\r\n" + tail + "Expect: money\r\nContent-Length: 1\r\n\r\n1", "417"},
		{"large header", start + "Host: localhost\r\nX: " + strings.Repeat("x", 30<<10) + "\r\n" + tail + "Content-Length: 1\r\n\r\n1", "431"},
		{"two pipelined requests", "POST " + run1 + " HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 1\r\n\r\n1" +
			start + "Host: localhost\r\n" + tail + "Content-Length: 1\r\n\r\n2", "202 202"},
		{"pipelined after a rejected request", "POST " + run1 + "?x=1 HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 1\r\n\r\n1" +
			start + "Host: localhost\r\n" + tail + "Content-Length: 1\r\n\r\n2", "400 202"},
		{"control character in the id", start + "Host: localhost\r\nIdempotency-Key: a\x01b\r\n" + tail + "Content-Length: 1\r\n\r\n1", "400"},
		{"broken escape in the path", "POST " + run1 + "/%zz HTTP/1.1\r\nHost: localhost\r\n" + tail + "Content-Length: 1\r\n\r\n1", "400"},
		{"asterisk", "OPTIONS * HTTP/1.1\r\nHost: localhost\r\n" + tail + "\r\n", "200"},
	} {
		if got := strings.Join(readStatuses(t, sendRaw(t, addr, c.text)), " "); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// The server sends 100 Continue only if the request headers are valid.
func TestExpectContinue(t *testing.T) {
	t.Parallel()
	addr := serveInputs(t, Inputs{Node: newNode(t)}, nil)
	ask := func(header string) (c net.Conn, line string) {
		c = sendRaw(t, addr, "POST "+run1+" HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nExpect: 100-continue\r\nConnection: close\r\n"+header+"\r\n\r\n")
		line, err := bufio.NewReaderSize(c, 16).ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		return c, line
	}
	if _, line := ask("Content-Length: 8388609"); !strings.Contains(line, "413") {
		t.Errorf("too large: %s", line)
	}
	if _, line := ask("Content-Length: 1\r\nOrigin: http://evil.example"); !strings.Contains(line, "403") {
		t.Errorf("foreign: %s", line)
	}
	c, line := ask("Content-Length: 1")
	if !strings.Contains(line, "100") {
		t.Fatalf("%s", line)
	}
	if _, err := io.WriteString(c, "1"); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(c); err != nil || !bytes.Contains(rest, []byte("HTTP/1.1 202 ")) {
		t.Errorf("%v %s", err, rest)
	}
}

// A relay or fold process does not serve the inputs API.
func TestNoInputsWithoutANode(t *testing.T) {
	t.Parallel()
	if code, _, _ := serveMonitoring(t, prometheus.NewRegistry())("POST", run1); code != 404 {
		t.Errorf("%d", code)
	}
}

// Logs never contain tokens or payloads, and contain input IDs only at debug level.
func TestLogsOmitSecrets(t *testing.T) {
	t.Parallel()
	for _, level := range []slog.Level{slog.LevelInfo, slog.LevelDebug} {
		var log testkit.Log
		node := newNode(t)
		addr := serveInputs(t, Inputs{Node: node, Token: token(t, "secret-secret-secret")}, func(s *Server) {
			s.log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: level}))
		})
		for _, auth := range []string{"Bearer secret-secret-secret", "Bearer wrong-wrong-wrong-secret"} {
			for _, body := range []string{`"payload"`, `"payload`, `"payload 2"`} {
				request{body: body, header: headers("Idempotency-Key", "order-17", "Authorization", auth)}.send(t, addr)
				request{method: "GET", path: run1 + "/order-17-unknown", header: headers("Authorization", auth)}.send(t, addr)
			}
		}
		text := log.String()
		if strings.Contains(text, "secret") || strings.Contains(text, "payload") || level == slog.LevelInfo && strings.Contains(text, "order-17") {
			t.Errorf("%s", text)
		}
		if level == slog.LevelDebug && !strings.Contains(text, "code=409") {
			t.Errorf("the debug log does not mention the rejected request: %s", text)
		}
	}
}
