package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"postrider/executor"
)

const newRun = "/v1/tenants/default/agents/a/inputs"

// deliver sends a request that must be accepted.
func deliver(t *testing.T, addr string, r request) (sent executor.Submitted) {
	t.Helper()
	code, body, _ := r.send(t, addr)
	if err := json.Unmarshal([]byte(body), &sent); err != nil || code != http.StatusAccepted {
		t.Fatalf("%.200v: %d %s", r, code, body)
	}
	return sent
}

func TestRedeliveredWebhookCountsOnce(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	for _, c := range []struct {
		header []string
		id     string // its start
	}{
		{[]string{"webhook-id", "msg_1", "X-GitHub-Delivery", "other"}, "msg_1"},
		{[]string{"svix-id", "msg_2"}, "msg_2"},
		{[]string{"webhook-id", "", "X-GitHub-Delivery", "3"}, "3"},
		{[]string{"X-Gitea-Delivery", "4"}, "4"},
		{[]string{"X-Forgejo-Delivery", "5"}, "5"},
		{[]string{"X-Shopify-Event-Id", "6", "X-Shopify-Topic", "orders/create"}, "6 orders/create"},
		{[]string{"X-Shopify-Event-Id", "6", "X-Shopify-Topic", "orders/paid"}, "6 orders/paid"},
		{[]string{"webhook-id", "7", "webhook-id", "7"}, "7"},
		{[]string{"webhook-id", `"8`}, `"8`},
		{[]string{"webhook-id", "pr:9"}, "sha256:"},
		{[]string{"webhook-id", "caf\xe9"}, "sha256:"},
		{[]string{"webhook-id", "a\tb"}, "sha256:"},
		{[]string{"webhook-id", strings.Repeat("x", 600) + "1"}, "sha256:"},
		{[]string{"webhook-id", strings.Repeat("x", 600) + "2"}, "sha256:"},
	} {
		for _, path := range []string{run1, newRun} {
			want := deliver(t, addr, request{path: path, body: `{"try":1}`, header: headers(c.header...)})
			if want.Duplicate || !strings.HasPrefix(want.ID, c.id) {
				t.Errorf("%.80q: %+v", c.header, want)
			}

			want.Duplicate = true
			for _, body := range []string{`{"try":1}`, `{"try":2}`} {
				again := request{path: path, body: body, header: headers(append(c.header, "X-Gitlab-Event", body)...)}
				if got := deliver(t, addr, again); got != want {
					t.Errorf("%.80q again: %+v, want %+v", c.header, got, want)
				}
			}
		}
	}

	if got := queryString(t, node.Store, "SELECT count(*) || ' ' || max(CAST(data AS TEXT)) FROM inbox"); got != `28 {"try":1}` {
		t.Errorf("stored %s", got)
	}
	if n := node.Warnings("ignored a webhook that repeats a delivery ID with other data"); n != 28 {
		t.Errorf("%d warnings", n)
	}
}

func TestRedeliveryAfterTheRunHasEndedIsADuplicate(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	deliver(t, addr, request{path: newRun, body: "1", header: headers("webhook-id", "w")})

	execSQL(t, node.Store, "UPDATE run SET status = 'done'")
	if sent := deliver(t, addr, request{path: newRun, body: "2", header: headers("webhook-id", "w")}); !sent.Duplicate {
		t.Errorf("stored again: %+v", sent)
	}
}

func TestOneDeliveryReachesEachOfItsTargetsOnce(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	execSQL(t, node.Store, "INSERT INTO agent (name, kind, hosted, first_us, last_us) VALUES ('b', 'go', 1, 0, 0)")
	addr := serveInputs(t, Inputs{Node: node}, nil)
	to := func(target, body string) request {
		return request{path: "/v1/tenants/default/agents/" + target, body: body, header: headers("X-GitHub-Delivery", "d")}
	}

	for try, body := range []string{"1", "1", "2"} {
		for _, target := range []string{
			"a/inputs", "b/inputs", "a@n2/inputs", "a@n3/inputs", "a/runs/r/inputs", "a/runs/s/inputs",
			"a/runs/r/inputs?type=audit", "a@n2/runs/r/inputs", "a@n3/runs/r/inputs", "b@n4/runs/r/inputs",
		} {
			if sent := deliver(t, addr, to(target, body)); sent.Duplicate != (try > 0) {
				t.Errorf("try %d to %s: %+v", try, target, sent)
			}
		}
	}

	if code, body, _ := to("b/runs/s/inputs", "1").send(t, addr); code != 409 || !strings.Contains(body, "belongs to agent a") {
		t.Errorf("another agent's run: %d %s", code, body)
	}
}

func TestKeysAndEventIDsPrecedeDeliveryIDs(t *testing.T) {
	t.Parallel()
	addr := serveInputs(t, Inputs{Node: newNode(t)}, nil)
	withKey := request{path: newRun, body: "1", header: headers("webhook-id", "w", "Idempotency-Key", "k")}
	event := request{path: newRun, body: "1",
		header: headers("webhook-id", "w", "ce-specversion", "1.0", "ce-id", "e", "ce-source", "/s", "ce-type", "t")}

	for want, r := range map[string]request{"k": withKey, "/s e": event} {
		first, second := deliver(t, addr, r), deliver(t, addr, r)
		if first.ID != want || first.Duplicate || !second.Duplicate {
			t.Errorf("%+v, then %+v; want the ID %s", first, second, want)
		}

		r.body = "2"
		if code, body, _ := r.send(t, addr); code != http.StatusConflict {
			t.Errorf("%s with other data: %d %s", want, code, body)
		}
	}
}

func TestClientNoteIsOnlyAnExtension(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)

	const path, note = "/v1/tenants/default/agents/a/runs/r/inputs", `"},"types":{"py":"`
	for _, sent := range []string{note, "", "[]"} { // a repeat is a duplicate whatever its note
		deliver(t, addr, request{path: path, body: "1", header: headers(classesHeader, sent, keyHeader, "k")})
	}

	got := queryString(t, node.Store, `SELECT group_concat(attributes) FROM inbox`)
	if want := fmt.Sprintf(`{"extensions":{"postrider-classes":%q}}`, note); got != want {
		t.Errorf("stored %s, want %s", got, want)
	}
}

func TestEventTypeHeadersBecomeExtensions(t *testing.T) {
	t.Parallel()
	node := newNode(t)
	addr := serveInputs(t, Inputs{Node: node}, nil)
	for want, header := range map[string]http.Header{
		``:                                     headers("X-GitHub-Event", "", "X-Hub-Signature", "secret"),
		`{"x-github-event":"push"}`:            headers("X-GitHub-Event", "push", "X-GitHub-Delivery", "1"),
		`{"x-gitlab-event":"Push Hook"}`:       headers("X-Gitlab-Event", "Push Hook", "Idempotency-Key", "2"),
		"{\"x-event-key\":\"\\\"\ufffd\\t.\"}": headers("X-Event-Key", "\"\xff\t."),
	} {
		event := header.Clone()
		maps.Copy(event, headers("ce-specversion", "1.0", "ce-id", fmt.Sprintf("%x", want+"."), "ce-source", "/s", "ce-type", "t"))

		for run, header := range map[string]http.Header{"plain": header, "binary-mode": event} {
			path := "/v1/tenants/default/agents/a/runs/" + run + "/inputs"
			deliver(t, addr, request{path: path, body: "1", header: header})
			got := queryString(t, node.Store, `SELECT COALESCE(attributes, '{"extensions":}') FROM inbox ORDER BY id DESC LIMIT 1`)
			if got != `{"extensions":`+want+"}" {
				t.Errorf("%q: stored %s, want %s", header, got, want)
			}
		}
	}
}
