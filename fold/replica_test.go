package fold

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// fataler is a *testing.T or a *rapid.T.
type fataler interface {
	Helper()
	Fatal(...any)
	Fatalf(string, ...any)
}

type eventID struct {
	node, run, branch string
	lsn               int64
}

func idOf(e *Event) eventID { return eventID{e.Node, e.Run, e.Branch, e.LSN} }

// eventSet holds the JSON form of each event.
type eventSet map[eventID]string

func (s eventSet) put(e *Event) { s[idOf(e)] = string(e.AppendJSON(nil)) }

// remove deletes the range of a retraction, and returns the events that were in it.
func (s eventSet) remove(c *Change) (removed []eventID) {
	for id := range s {
		if id.node == c.Node && id.run == c.Run && id.branch == c.Branch && id.lsn >= c.LSN && id.lsn <= c.ToLSN {
			removed = append(removed, id)
			delete(s, id)
		}
	}
	return removed
}

// String lists the keys as "A.1 A.2", with the last letter of each branch.
func (s eventSet) String() string {
	var keys []string
	for id := range s {
		keys = append(keys, fmt.Sprintf("%s.%d", short(id.branch), id.lsn))
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

func (s eventSet) mustEqual(t fataler, what string, want eventSet) {
	t.Helper()
	if !maps.Equal(s, want) {
		t.Fatalf("%s has\n%s\nwant\n%s", what, strings.Join(slices.Sorted(maps.Values(s)), "\n"), strings.Join(slices.Sorted(maps.Values(want)), "\n"))
	}
}

// readView returns the rows of the view events.
func readView(t fataler, f *Fold) eventSet {
	t.Helper()
	rows, err := f.Reader().QueryContext(context.Background(), "SELECT tenant, node, database, run, branch, lsn, step, type, subject, time, correlation, data FROM events")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	view := eventSet{}
	for rows.Next() {
		var e Event
		var at string
		if err := rows.Scan(&e.Tenant, &e.Node, &e.Database, &e.Run, &e.Branch, &e.LSN, &e.Step, &e.Type, &e.Subject, &at, &e.Correlation, &e.Data); err != nil {
			t.Fatal(err)
		}
		if e.Time, err = time.Parse("2006-01-02T15:04:05.000000Z", at); err != nil || view[idOf(&e)] != "" {
			t.Fatalf("the view has %v twice, or its time is invalid: %v", idOf(&e), err)
		}
		view.put(&e)
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return view
}

// replica is a consumer of the change feed, or a sink.
type replica struct {
	cursor    Cursor
	events    eventSet
	retracted []eventID
}

func newReplica() *replica { return &replica{events: eventSet{}} }

// follow applies the changes after the replica's cursor, in pages of the given size. It returns them as "+A.1 -A.2-5".
func (r *replica) follow(t fataler, f *Fold, page int) string {
	t.Helper()
	var log []string
	for {
		list, err := f.Changes(context.Background(), r.cursor, page)
		if err != nil || len(list) > page {
			t.Fatalf("%d changes in a page of %d: %v", len(list), page, err)
		}
		if len(list) == 0 {
			return strings.Join(log, " ")
		}
		for _, c := range list {
			if r.cursor = c.Cursor; c.Op == Retract {
				r.retracted = append(r.retracted, r.events.remove(&c)...)
				log = append(log, fmt.Sprintf("-%s.%d-%d", short(c.Branch), c.LSN, c.ToLSN))
				continue
			}
			if r.events[idOf(&c.Event)] != "" {
				t.Fatalf("%v is appended twice", idOf(&c.Event))
			}
			r.events.put(&c.Event)
			log = append(log, fmt.Sprintf("+%s.%d", short(c.Branch), c.LSN))
		}
	}
}

// sync applies the updates after the replica's cursor as a sink does, and stores its cursor in the fold.
func (r *replica) sync(t fataler, f *Fold, page int) {
	t.Helper()
	for {
		list, next, err := f.Updates(context.Background(), r.cursor, page)
		if err != nil {
			t.Fatal(err)
		}
		if next == r.cursor {
			break
		}
		for _, c := range list {
			if c.Op == Retract {
				r.retracted = append(r.retracted, r.events.remove(&c)...)
			} else {
				r.events.put(&c.Event)
			}
		}
		r.cursor = next
	}
	if err := f.SetSinkCursor(context.Background(), r.cursor); err != nil {
		t.Fatal(err)
	}
}

// replay returns what a new consumer gets from the whole feed.
func replay(t fataler, f *Fold, page int) eventSet {
	t.Helper()
	r := newReplica()
	r.follow(t, f, page)
	return r.events
}

// prune deletes everything that retention may delete.
func prune(t fataler, f *Fold) int64 {
	t.Helper()
	n, err := f.Prune(context.Background(), 0)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
