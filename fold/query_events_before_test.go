package fold

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// listEventsBefore is like listEvents, and returns the events in the same order, but reads the pages backward.
func listEventsBefore(t *testing.T, f *Fold, q EventFilter, before *Event, limit int) string {
	t.Helper()
	var all []string
	for more := true; more; {
		list, next, err := f.EventsBefore(t.Context(), q, before, limit)
		if err != nil || len(list) > limit || len(all) > 2*fewEvents || len(all) > 0 && len(list) == 0 {
			t.Fatalf("%d events after %q: %v", len(list), all, err)
		}
		for i, e := range list {
			all, before = append(all, fmt.Sprintf("%s/%s/%s.%d", e.Node, e.Run, short(e.Branch), e.LSN)), &list[i]
		}
		more = next
	}
	slices.Reverse(all)
	return strings.Join(all, " ")
}

func TestBackwardListingContinuesBeforeAnUndoneEvent(t *testing.T) {
	t.Parallel()
	f, q := openNew(t, Options{}), EventFilter{Run: "r1"}
	apply(t, f, ev("A", 1, 0), ev("A", 2, 1), opened("B", "A", 2, 2, gen(2, 1)), ev("B", 4, 3, gen(2, 1)),
		ev("D", 1, 0, onNode("abc", "n1")), ev("E", 1, 0, onNode("acme", "n2")))
	list, _, err := f.EventsBefore(t.Context(), q, nil, 2)
	if err != nil {
		t.Fatal(err)
	}
	apply(t, f, opened("C", "A", 1, 1, gen(3, 1)))
	if got := listEventsBefore(t, f, q, &list[1], 10); got != "n1/r1/D.1 n1/r1/A.1" {
		t.Errorf("before B.4: got %s", got)
	}
	unknown := Event{Tenant: "acme", Node: "n1", Run: "r1", Branch: ulid("X"), LSN: 2}
	if got := listEventsBefore(t, f, q, &unknown, 10); got != "n1/r1/D.1 n1/r1/A.1" {
		t.Errorf("before an event of an unknown branch: got %s", got)
	}
}

// The events of a node or a tenant are found through its runs if they are few, and through the index on time otherwise.
func TestEventsOfANodeOrTenantAreListedAtAnyNumber(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, append(events(fewEvents+1), ev("B", 1, 0, onNode("acme", "n2")), ev("C", 1, 0, onNode("zoo", "n2")))...)
	for q, count := range map[EventFilter]int{{Node: "n1"}: fewEvents + 1, {Node: "n2"}: 2, {Node: "n3"}: 0,
		{Tenant: "acme"}: fewEvents + 2, {Tenant: "zoo"}: 1, {Tenant: "acme", Node: "n2"}: 1} {
		if got := strings.Fields(listEventsBefore(t, f, q, nil, 400)); len(got) != count {
			t.Errorf("%+v: got %d events, want %d", q, len(got), count)
		}
		err := f.snapshot(t.Context(), func(tx *sql.Tx) error {
			query, err := q.timeRangeQuery(t.Context(), tx)
			if byTime := query == eventsByTimeSQL; byTime != (count >= fewEvents) {
				t.Errorf("%+v: uses the index on time: %v", q, byTime)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}
