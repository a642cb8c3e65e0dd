package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"postrider/executor/query"
)

func TestCallsLsListsEveryPageOnce(t *testing.T) {
	n := startChatNode(t)
	n.must(n.run(nil, "send", "bot", "r", "--data", `{"text":"many"}`).wait())
	n.call(query.CallAwaitingApproval)
	for limit, want := range map[string]int{"1000": 2*callsPage + 1, "100": 100, "51": 51} {
		s := n.run(nil, "calls", "ls", "-o", "json", "--limit", limit)
		n.must(s.wait())
		var calls []struct{ ID string }
		n.must(json.NewDecoder(strings.NewReader(s.out.String())).Decode(&calls))
		ids := map[string]bool{}
		for _, c := range calls {
			ids[c.ID] = true
		}
		if more := s.out.Count("more calls follow") == 1; len(calls) != want || len(ids) != want || more != (want <= 2*callsPage) {
			t.Errorf("--limit %s: %d calls with %d IDs, want %d; more: %t", limit, len(calls), len(ids), want, more)
		}
	}
	n.run(nil, "runs", "show", "r").end(0, "...\nand more; use postrider calls ls --run r to list them all\n...")
}
