package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/test/testkit"
)

// Every valid ID can be looked up, both at its Location and with every byte percent-encoded.
func TestEveryValidIDCanBeLookedUp(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	for _, id := range []string{"a/b", "a%2Fb", "%", "a%", "../x", "..", ".", "//", "a?b#c", `"q"`, ` a `, "ü 日本 😀", "a+b&c=d;e", "<script>", "inputs"} {
		key := `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(id) + `"`
		code, body, header := request{body: `1`, header: headers("Idempotency-Key", key)}.send(t, addr)
		if at := header.Get("Location"); code != 202 || strings.HasSuffix(at, "/.") || strings.HasSuffix(at, "/..") { // clients resolve dot segments
			t.Errorf("%q: %d at %s: %s", id, code, at, body)
			continue
		}
		every := ""
		for i := range len(id) {
			every += fmt.Sprintf("%%%02x", id[i])
		}
		for _, path := range []string{header.Get("Location"), run1 + "/" + every} {
			code, body, _ := request{method: "GET", path: path}.send(t, addr)
			var got inputStatus
			if err := json.Unmarshal([]byte(body), &got); err != nil || code != 200 || got.ID != id {
				t.Errorf("%q by %s: %d %s", id, path, code, body)
			}
		}
	}
}

// A failure reason may quote an agent's stderr or state, so the API omits it unless a token is configured.
func TestFailureReasonsRequireToken(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	var token Token
	token.sum = sha256.Sum256([]byte("0123456789abcdef"))
	for _, c := range []struct {
		in     Inputs
		header http.Header
		told   bool
	}{{Inputs{Node: node}, nil, false}, {Inputs{Node: node, Token: &token}, headers("Authorization", "Bearer 0123456789abcdef"), true}} {
		addr := serveInputs(t, c.in, nil)
		code, body, header := request{body: `1`, header: c.header}.send(t, addr)
		if code != 202 {
			t.Fatalf("%d %s", code, body)
		}
		lookup := func() string {
			t.Helper()
			code, body, _ := request{method: "GET", path: header.Get("Location"), header: c.header}.send(t, addr)
			if code != 200 {
				t.Fatalf("%d %s", code, body)
			}
			return body
		}
		if body := lookup(); strings.Contains(body, `"reason":"",`) != c.told || strings.Contains(body, `"last_error":"",`) != c.told {
			t.Errorf("with token %t: %s", c.told, body)
		}
		execSQL(t, node.Store, "UPDATE inbox SET ended_us = 1, outcome = 'dead', reason = 'agent a: password in clear', last_error = 'stderr: key' WHERE outcome IS NULL")
		body = lookup()
		if !strings.Contains(body, `"state":"dead"`) || strings.Contains(body, "password") != c.told || strings.Contains(body, "stderr") != c.told ||
			strings.Contains(body, "reason") != c.told || strings.Contains(body, "last_error") != c.told {
			t.Errorf("with token %t: %s", c.told, body)
		}
	}
}

// The status follows an input from its arrival to the step that consumed it, and never includes its data.
func TestInputStatus(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	lookup := func(path string) (got inputStatus, raw string) {
		t.Helper()
		code, body, header := request{method: "GET", path: path}.send(t, addr)
		if err := json.Unmarshal([]byte(body), &got); err != nil || code != 200 || header.Get("Content-Type") != "application/json" {
			t.Fatalf("%s: %d %s", path, code, body)
		}
		return got, body
	}
	_, _, header := request{body: `"secret"`, header: headers("Idempotency-Key", "i")}.send(t, addr)
	got, raw := lookup(header.Get("Location"))
	if got.State != "pending" || got.Source != "http" || got.Type != "message" || got.Attempts != 0 || got.Step != 0 || strings.Contains(raw, "secret") {
		t.Errorf("%s", raw)
	}
	if got.ArrivedAt == nil || got.NextTryAt != nil || !strings.Contains(raw, `"next_try_at":null`) {
		t.Errorf("%s", raw)
	} else if _, err := time.Parse("2006-01-02T15:04:05.000000Z", *got.ArrivedAt); err != nil {
		t.Error(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	asked := make(chan struct{}, 1)
	e := executor.New(node.Store, "n1", map[string]agent.Agent{"a": agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		select {
		case asked <- struct{}{}:
			return agent.Effects{}, errors.New("not yet")
		default:
			return agent.Effects{}, nil
		}
	})}, executor.Options{BackoffMin: time.Millisecond, BackoffMax: time.Millisecond, Poll: 5 * time.Millisecond})
	done := make(chan error, 1)
	go func() { done <- e.Run(ctx) }()
	testkit.Eventually(t, "the input to be consumed", func() bool {
		got, raw = lookup(header.Get("Location"))
		return got.State == "consumed"
	})
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if got.Step != 1 || len(got.Branch) != 26 {
		t.Errorf("%s", raw)
	}
	if code, body, _ := (request{method: "HEAD", path: header.Get("Location")}).send(t, addr); code != 200 || body != "" {
		t.Errorf("HEAD: %d %q", code, body)
	}
}

func TestPathRoundTrip(t *testing.T) {
	t.Parallel()
	for _, want := range []target{
		{"t", "a@n", "r", "x/y%z", true, false}, {"t", "a", "r", "..", true, false}, {"ü", "a/b", "r?", "#", true, false},
	} {
		got, ok := parsePath(want.path())
		if u, err := url.Parse("http://h" + want.path()); !ok || got != want || err != nil || u.EscapedPath() != want.path() {
			t.Errorf("%+v by %s: %+v %t", want, want.path(), got, ok)
		}
	}
}
