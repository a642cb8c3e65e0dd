package fold

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// fleet is the messages of two databases with one node name, each with rewinds, removed runs and restores.
type fleet struct {
	messages []Arrived        // in random order, with duplicates, marks and conflicts
	heads    []Arrived        // the complete heads of each database
	truth    map[eventID]bool // the events that the databases have or removed
	unstable map[eventID]bool // the events that were undone at some time, or have several versions
}

func recordID(r record.Record) eventID { return eventID{r.Node, r.Key.Run, r.Key.Branch, r.LSN} }

func drawFleet(t *rapid.T) *fleet {
	all := &fleet{truth: map[eventID]bool{}, unstable: map[eventID]bool{}}
	for i, id := range []string{"aaaaaaaaaaaa", "bbbbbbbbbbbb"}[:rapid.IntRange(1, 2).Draw(t, "databases")] {
		h := (&history{t: t, node: "n1", db: id, epoch: 7 + 1000*int64(i), serial: 1000 * i}).generate(true)
		maps.Copy(all.unstable, h.undone)
		maps.Copy(all.truth, h.visibleIDs())
		heads := map[int]*control.Heads{}
		var sent []record.Record
		for _, m := range h.messages() {
			switch c := m.control; {
			case c == nil:
				sent = append(sent, m.Record)
			case c.birth != nil:
				all.messages = append(all.messages, m)
				for _, run := range []string{"r1", "r2"} {
					reply := headsMessage(run, control.Heads{Node: h.node, DB: c.birth.DB, Epoch: h.epoch, Seq: 1})
					heads[reply.control.topic.Part], all.heads = reply.control.heads, append(all.heads, reply)
				}
			default:
				heads[c.topic.Part].Runs = append(heads[c.topic.Part].Runs, c.heads.Runs...)
			}
		}
		list, conflicts := addMarksAndConflicts(t, sent)
		for _, r := range list {
			all.unstable[recordID(r)] = all.unstable[recordID(r)] || r.IsMark() || conflicts[keyOf(r)]
		}
		all.messages = append(all.messages, arrived(withDuplicates(t, list))...)
	}
	if all.messages = append(all.messages, all.heads...); rapid.IntRange(0, 3).Draw(t, "shuffle") > 0 {
		all.messages = rapid.Permutation(all.messages).Draw(t, "order")
	}
	return all
}

// mustHaveTruth checks that a replica has the true events, and that it never lost one that was always true.
func (all *fleet) mustHaveTruth(t *rapid.T, what string, r *replica) {
	t.Helper()
	if !maps.EqualFunc(r.events, all.truth, func(string, bool) bool { return true }) {
		t.Fatalf("%s has\n%v\nwant\n%v", what, slices.Collect(maps.Keys(r.events)), slices.Collect(maps.Keys(all.truth)))
	}
	for _, id := range r.retracted {
		if !all.unstable[id] {
			t.Fatalf("%s lost %v, which was never undone or replaced", what, id)
		}
	}
}

// TestFeedReplaysToTheView delivers messages in any order and restarts the fold in between. After every batch, a consumer of
// the feed must have exactly the view events. In the end that is the true history, and what Show returns.
func TestFeedReplaysToTheView(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		all, f, consumer, sink := drawFleet(t), tempFold(t, dir), newReplica(), newReplica()
		defer func() { f.remove() }()
		page := rapid.IntRange(1, 20).Draw(t, "page")
		for batch := range slices.Chunk(append(all.messages, all.heads...), rapid.IntRange(1, 12).Draw(t, "batch")) {
			applyMessages(t, f.Fold, batch...)
			consumer.follow(t, f.Fold, page)
			consumer.events.mustEqual(t, "the consumer", readView(t, f.Fold))
			f.mustHaveNoVisibleGap(t)
			switch rapid.IntRange(0, 9).Draw(t, "event") {
			case 0:
				f.reopen(t)
			case 1:
				sink.sync(t, f.Fold, page)
				sink.events.mustEqual(t, "the sink", consumer.events)
			}
		}
		for _, m := range all.heads { // one at a time, because the fold keeps a cursor for only one of the databases
			applyMessages(t, f.Fold, m)
		}
		consumer.follow(t, f.Fold, page)
		sink.sync(t, f.Fold, page)
		view := readView(t, f.Fold)
		consumer.events.mustEqual(t, "the consumer", view)
		sink.events.mustEqual(t, "the sink", view)
		replay(t, f.Fold, page).mustEqual(t, "a new consumer", view)
		all.mustHaveTruth(t, "the consumer", consumer)
		all.mustHaveTruth(t, "the sink", sink)
		f.mustShowTheView(t)
	})
}

// mustHaveNoVisibleGap checks that the view has the predecessor of each of its events.
func (f *rapidFold) mustHaveNoVisibleGap(t *rapid.T) {
	t.Helper()
	var orphans int
	err := f.Reader().QueryRow(`SELECT count(*) FROM events e JOIN branch b ON b.ulid = e.branch JOIN record r ON r.branch = b.id AND r.lsn = e.lsn AND r.shown = 1
		WHERE r.prevlsn > 0 AND NOT EXISTS (SELECT 1 FROM events p WHERE p.run = e.run AND p.lsn = r.prevlsn)`).Scan(&orphans)
	if err != nil || orphans > 0 {
		t.Fatalf("%d events of %s follow a gap (%v)", orphans, readView(t, f.Fold), err)
	}
}

// mustShowTheView checks that Show and the view events have the same versions of the same events.
func (f *rapidFold) mustShowTheView(t *rapid.T) {
	t.Helper()
	shown := 0
	for _, s := range append(showAll(t, f.Fold, "r1", "n1"), showAll(t, f.Fold, "r2", "n1")...) {
		for _, r := range s.Records {
			var data string
			err := f.Reader().QueryRow("SELECT data FROM events WHERE run = ? AND branch = ? AND lsn = ? AND type = ?", s.Run, r.Branch, r.LSN, r.Type).Scan(&data)
			if shown++; err != nil || data != string(r.Data) {
				t.Fatalf("Show has %s, and the view %s: %v", r.AppendJSON(nil), data, err)
			}
		}
	}
	if view := readView(t, f.Fold); len(view) != shown {
		t.Fatalf("Show has %d events, and the view %s", shown, view)
	}
}

// TestRetentionLosesNothingAtASink also prunes at random, and has the sink start again from the empty cursor. The rest of the
// feed must always replay to the view, and the sink and a consumer that keeps up must end with the true history.
func TestRetentionLosesNothingAtASink(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		all, f, consumer, sink := drawFleet(t), tempFold(t, dir), newReplica(), newReplica()
		defer func() { f.remove() }()
		page := rapid.IntRange(1, 20).Draw(t, "page")
		sink.sync(t, f.Fold, page)
		for batch := range slices.Chunk(all.messages, rapid.IntRange(1, 12).Draw(t, "batch")) {
			applyMessages(t, f.Fold, batch...)
			consumer.follow(t, f.Fold, page)
			switch rapid.IntRange(0, 9).Draw(t, "event") {
			case 0:
				f.reopen(t)
			case 1:
				sink.cursor = ""
				fallthrough
			case 2, 3, 4:
				sink.sync(t, f.Fold, page)
				fallthrough
			case 5:
				prune(t, f.Fold)
				replay(t, f.Fold, page).mustEqual(t, "a new consumer", readView(t, f.Fold))
			}
		}
		// A restore can bring back events that were undone and pruned. The fold then requests them again.
		for _, m := range slices.Concat(all.heads, all.messages, all.heads) {
			applyMessages(t, f.Fold, m)
		}
		consumer.follow(t, f.Fold, page)
		sink.sync(t, f.Fold, page)
		all.mustHaveTruth(t, "the consumer", consumer)
		all.mustHaveTruth(t, "the sink", sink)

		prune(t, f.Fold)
		applyMessages(t, f.Fold, all.messages...)
		if changes := consumer.follow(t, f.Fold, page); changes != "" {
			t.Fatalf("redelivery after pruning caused the changes %s", changes)
		}
		missing, err := f.scanGaps(t.Context())
		if v := verifyRapid(t, f.Fold); err != nil || v.Gaps > 0 || slices.ContainsFunc(missing, func(m missingRange) bool { return !m.Confirm }) {
			t.Fatalf("after pruning, the fold requests %+v (%v); %+v", missing, err, v)
		}
	})
}
