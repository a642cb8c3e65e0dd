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

func TestWaitingPageListsEveryWaitOnce(t *testing.T) {
	c := newFleet(t)
	var batch []fold.Arrived
	for i := range 120 {
		batch = append(batch, fold.Arrived{Record: record.Record{
			Kind: record.Event, Node: fmt.Sprintf("gw-%03d", i), Epoch: 1, Gen: 1, LSN: 2, PrevLSN: 1,
			Key:  record.BranchKey{Tenant: "default", Run: "pump", Branch: "01KG9Z3V0D5Z9Q0W8C6T4N2R1B"},
			Type: record.TypeRunPaused, Occurred: int64(i / 7), // pages end among equal times
		}})
	}
	if _, err := c.Fold.Apply(t.Context(), batch); err != nil {
		t.Fatal(err)
	}

	first := fetch(c, "/waiting?kind=paused")
	for _, want := range []string{
		`Waiting<span class="count"> 120`, `href="https://gw0.example:8443/plant/runs/default/pump"`, ">gw0.example:8443<",
		"postrider runs show pump",
	} {
		if !strings.Contains(first, want) {
			t.Errorf("the first page lacks %s", want)
		}
	}

	listed, waitRow := 0, regexp.MustCompile(`id="wait:\d+/([^/]+)/`)
	for page := first; ; {
		for _, row := range waitRow.FindAllStringSubmatch(page, -1) {
			if want := fmt.Sprintf("gw-%03d", listed); row[1] != want {
				t.Fatalf("row %d is of node %s, want %s", listed, row[1], want)
			}
			listed++
		}

		next := nextPage.FindStringSubmatch(page)
		if next == nil {
			break
		}
		page = fetch(c, html.UnescapeString(next[1]))
	}
	if listed != 120 {
		t.Errorf("the pages have %d waits, want 120", listed)
	}
}
