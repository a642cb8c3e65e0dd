package app_test

import (
	"slices"
	"strings"
	"testing"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// awaitUnused waits until the setup warns of exactly these approval patterns.
func (h *host) awaitUnused(want ...string) {
	h.Helper()
	testkit.Eventually(h, "the unused patterns are "+strings.Join(want, ", "), func() bool {
		s, err := ops.ReadSetup(h.Context(), h.Store())
		h.must(err)

		unused := slices.DeleteFunc(s.Warnings, func(w string) bool { return !strings.Contains(w, "matches no tool") })
		return slices.EqualFunc(unused, want, strings.Contains)
	})
}

func TestApprovalNamesFollowListingsAndReloads(t *testing.T) {
	t.Parallel()
	const server = `{"name":"bank.*"},{"name":"bank-tools"}`
	h := start(t, source("v1", server, pay), settings{calls: node.Calls{Approve: []string{"pay", "bank.refund", "bank.refnud"}}})
	h.awaitUnused()

	const listing = `{"tools":{"refund":{}}}`
	h.call("listed", "bank-tools", `{"result":`+listing+`}`)
	h.awaitResult("listed", listing)
	h.call("unchanged", "bank-tools", `{"result":null}`)
	h.awaitResult("unchanged", "null")
	h.awaitUnused("bank.refnud")

	h.write("app.json", source("v2", server, `{"name":"ship"}`))
	if _, err := h.reload(); err == nil || !strings.Contains(err.Error(), "--approve pay would match no tool") {
		t.Fatalf("reload: %v", err)
	}
	h.decide(ops.Reload{Force: true}.Do(h.Context(), h.Store()))
	h.awaitUnused("pay", "bank.refnud")

	for name, want := range map[string]int{"pay": 1, "bank.refnud": 1, "bank.refund": 0} {
		if got := h.log.Count("pattern=" + name + "\n"); got != want {
			t.Errorf("%s was logged %d times, want %d", name, got, want)
		}
	}
}

func TestCallsOfAServerAreHeldUntilItHasListedTheToolOfAPattern(t *testing.T) {
	t.Parallel()
	const server = `{"name":"bank.*"},{"name":"bank-tools","idempotent":true}`
	h := start(t, source("v1", server), settings{calls: node.Calls{Approve: []string{"bank.refund"}}})
	h.call("held", "bank.balance", `{"result":7}`)
	h.await("held", query.CallAwaitingApproval, "")
	testkit.Eventually(t, "the node has asked for the tools", func() bool { return strings.Contains(h.read("calls.log"), "bank-tools") })

	h.call("listed", "bank-tools", `{"result":{"tools":{"balance":{},"refund":{}}}}`)
	h.awaitResult("held", "7")
}
