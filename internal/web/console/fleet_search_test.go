package console

import (
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"

	"postrider/fold"
	"postrider/internal/record"
)

func TestSearchOfAFoldContinuesInFurtherRequests(t *testing.T) {
	c := newFleet(t) // has 120 runs named pump
	var batch []fold.Arrived
	for i := range 5000 {
		key := record.BranchKey{Tenant: "default", Run: fmt.Sprintf("order-%04d", i), Branch: "01KG9Z3V0D5Z9Q0W8C6T4N2R1B"}
		event := record.Record{Kind: record.Event, Node: "gw-000", Epoch: 1, Gen: 1, LSN: 1, Type: "t", Key: key}
		batch = append(batch, fold.Arrived{Record: event})
	}
	if _, err := c.Fold.Apply(t.Context(), batch); err != nil {
		t.Fatal(err)
	}

	further := regexp.MustCompile(`hx-get="([^"]+)" hx-trigger="load"`)
	for search, want := range map[string]string{"UM": "Next page", "valve": "No run matches"} {
		next := further.FindStringSubmatch(fetch(c, "/events?run="+search))
		if next == nil {
			t.Fatalf("the search for %s does not continue", search)
		}
		if page := fetch(c, html.UnescapeString(next[1])); !strings.Contains(page, want) {
			t.Errorf("the second request for %s does not show %q:\n%s", search, want, page)
		}
	}
}
