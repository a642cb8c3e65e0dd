package fold

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// waitRoles are the types and subjects that the property test gives to the events of a fleet.
var waitRoles = [][2]string{
	{record.TypeRunPaused, ""}, {record.TypeRunPaused, ""}, {record.TypeRunResumed, ""}, {record.TypeRunDone, ""},
	{"postrider.call.awaiting_approval", "c1"}, {"postrider.call.uncertain", "c1"}, {"postrider.call.pending", "c1"},
	{"postrider.call.uncertain", "c2"}, {"postrider.call.done", "c2"}, {"Postrider.call.done", "c2"}, {"counted", "c1"},
}

// drawWaitingFleet returns a fleet whose agents' events are replaced by runtime events, and the parent of each branch.
// The versions of one key get different roles.
func drawWaitingFleet(t *rapid.T) (all *fleet, parents map[string]string) {
	all, parents = drawFleet(t), map[string]string{}
	salt := rapid.Int().Draw(t, "salt")
	for i := range all.messages {
		r := &all.messages[i].Record
		if r.Type == "counted" {
			role := waitRoles[crc32.ChecksumIEEE(fmt.Append(nil, salt, keyOf(*r), r.Data))%uint32(len(waitRoles))]
			r.Type, r.Subject = role[0], role[1]
		}
		if o, err := record.ParseBranchOpened(r.Data); err == nil {
			parents[r.Key.Branch] = o.Parent
		}
	}
	return all, parents
}

// modelWaits returns the keys of the events that are the last about their run or call, and make it wait.
func modelWaits(t *rapid.T, events eventSet, parents map[string]string) (keys []string) {
	last := map[string]string{} // by root branch and call
	byLSN := func(a, b eventID) int { return int(a.lsn - b.lsn) }
	for _, id := range slices.SortedFunc(maps.Keys(events), byLSN) {
		var e struct{ Type, Subject string }
		if err := json.Unmarshal([]byte(events[id]), &e); err != nil {
			t.Fatal(err)
		}
		root := id.branch
		for parents[root] != "" {
			root = parents[root]
		}

		switch e.Type {
		case record.TypeRunPaused, "postrider.call.awaiting_approval", "postrider.call.uncertain":
			last[root+e.Subject] = fmt.Sprint(id.branch, "/", id.lsn)
		case record.TypeRunResumed, record.TypeRunDone, "postrider.call.pending", "postrider.call.done":
			delete(last, root+e.Subject)
		}
	}
	return slices.Sorted(maps.Values(last))
}

// openWaits returns the keys of the open rows in table wait, or in a query with its columns.
func openWaits(t fataler, f *Fold, table string) []string {
	keys, err := f.names(context.Background(), "list waits", `
		SELECT b.ulid || '/' || w.lsn FROM `+table+` w JOIN branch b ON b.id = w.branch
		WHERE w.end_lsn = `+openEndSQL+` ORDER BY 1`)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// TestWaitsFollowTheVisibleEvents delivers rewinds, restores, removed runs, duplicates, marks and conflicts in any order.
// After every batch, the open waits must be those of the model, and those that an upgrade would derive.
func TestWaitsFollowTheVisibleEvents(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	wait := slices.IndexFunc(derivedTables, func(d sqlite.DerivedTable) bool { return d.Name == "wait" })
	derived := "(" + derivedTables[wait].Select + ")"
	rapid.Check(t, func(t *rapid.T) {
		all, parents := drawWaitingFleet(t)
		f := tempFold(t, dir)
		defer f.remove()

		for batch := range slices.Chunk(append(all.messages, all.heads...), rapid.IntRange(1, 12).Draw(t, "batch")) {
			applyMessages(t, f.Fold, batch...)
			want := modelWaits(t, readView(t, f.Fold), parents)
			for _, table := range []string{"wait", derived} {
				if got := openWaits(t, f.Fold, table); !slices.Equal(got, want) {
					t.Fatalf("%.10q has the open waits %v, want %v", table, got, want)
				}
			}
		}
	})
}

// TestRetentionChangesNoWait also prunes at random. The model reads a consumer that has kept all events. A wait may be
// missing only after a mark or a conflict was replaced, and an ended one must never be open.
func TestRetentionChangesNoWait(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		all, parents := drawWaitingFleet(t)
		f, consumer := tempFold(t, dir), newReplica()
		defer f.remove()

		messages, replaced := slices.Concat(all.messages, all.heads, all.messages), false
		for batch := range slices.Chunk(messages, rapid.IntRange(1, 12).Draw(t, "batch")) {
			applyMessages(t, f.Fold, batch...)
			consumer.follow(t, f.Fold, 100)
			kinds, err := f.names(t.Context(), "list retractions", "SELECT kind FROM change")
			if err != nil {
				t.Fatal(err)
			}
			replaced = replaced || slices.Contains(kinds, replaceKind)
			if rapid.Bool().Draw(t, "prune") {
				prune(t, f.Fold)
			}

			got, want := openWaits(t, f.Fold, "wait"), modelWaits(t, consumer.events, parents)
			if replaced {
				want = slices.DeleteFunc(want, func(key string) bool { return !slices.Contains(got, key) })
			}
			if !slices.Equal(got, want) {
				t.Fatalf("the open waits are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		}
	})
}
