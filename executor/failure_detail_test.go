package executor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
)

// failsWithDetail fails with the input's data as the code, until fixed is set.
func failsWithDetail(fixed *bool) map[string]agent.Agent {
	return singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if *fixed {
			return agent.Effects{}, nil
		}
		code := agent.Code(strings.Trim(string(s.Input.Data), `"`))
		return agent.Effects{}, &agent.Error{Code: code, Message: "no", Detail: "line 1\nline 2\n"}
	})
}

func TestErrorDetailStaysUntilSuccess(t *testing.T) {
	t.Parallel()
	for code, repeat := range map[agent.Code]func(n *node){
		agent.Retryable: func(n *node) { n.Exec("UPDATE run SET wake_us = 1") },
		agent.Terminal:  func(n *node) { n.Requeue(1) },
		agent.Pause: func(n *node) {
			if _, err := admin.Resume(t.Context(), n.store, "d", "r", ""); err != nil {
				t.Error(err)
			}
		},
	} {
		fixed := false
		n := newNode(t, failsWithDetail(&fixed), Options{BackoffMin: time.Hour, BackoffMax: time.Hour})
		check := func(want string) {
			t.Helper()
			n.settle()
			in, err := query.ReadInput(t.Context(), n.store, 1)
			if got := n.Show("r").ErrorDetail; err != nil || got != want || in.ErrorDetail != want {
				t.Errorf("%s: the run has the detail %q and its input %q, want %q; error %v", code, got, in.ErrorDetail, want, err)
			}
		}

		n.Send("a", "r", "", `"`+string(code)+`"`)
		check("line 1\nline 2")
		if got := n.Value("SELECT group_concat(data) FROM outbox"); strings.Contains(got, "line") {
			t.Errorf("%s: the detail is published: %s", code, got)
		}

		fixed = true
		repeat(n)
		check("")
		if left := n.Value("SELECT count(error_detail) + (SELECT count(error_detail) FROM run) FROM inbox"); left != "0" {
			t.Errorf("%s: %s details are still stored", code, left)
		}
	}
}

func TestPanicHasItsStackAsDetail(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(func(context.Context, agent.Step) (agent.Effects, error) { panic("boom") }), noBackoff)
	n.Send("a", "r", "", "{}")
	n.settle()
	if d := n.Show("r"); !strings.HasSuffix(d.LastError, "panic: boom") || !strings.Contains(d.ErrorDetail, "failure_detail_test.go:") {
		t.Errorf("the error is %q, with the detail %q", d.LastError, d.ErrorDetail)
	}
}

func TestLongDetailKeepsItsEnd(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ detail, start string }{
		"lines":    {strings.Repeat("a line\n", maxDetail) + "end", "…\na line\n"},
		"one line": {strings.Repeat("😀", maxDetail) + "end", "…\n😀"},
		"binary":   {strings.Repeat("\x00\xff", maxDetail) + "end\n", "…\n\ufffd"},
	} {
		got := detailOf(fmt.Errorf("wrapped: %w", &agent.Error{Detail: c.detail}))
		if len(got) > maxDetail || len(got) < maxDetail/2 || !utf8.ValidString(got) || strings.Contains(got, "\x00") ||
			!strings.HasPrefix(got, c.start) || !strings.HasSuffix(got, "end") {
			t.Errorf("%s: got %d bytes that start with %.20q", name, len(got), got)
		}
	}
}
