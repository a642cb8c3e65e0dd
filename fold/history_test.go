package fold

import (
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

// history is what a node did: it knows the truth, and what of it was sent.
type history struct {
	t      *rapid.T
	node   string
	epoch  int64
	serial int
	all    []*line         // every branch that ever was, also of lives that a restore undid
	runs   map[string]run1 // this life's
	backup map[string]run1
}

func (h *history) draw(n int, what string) int { return rapid.IntRange(0, n-1).Draw(h.t, what) }

func (h *history) ulid() string {
	h.serial++
	return fmt.Sprintf("01%04d%020d", h.draw(1000, "ulid"), h.serial)
}

func (h *history) branch(run string, gen int64, parent *line, fork place) *line {
	l := &line{key: record.BranchKey{Tenant: "acme", Run: run, Branch: h.ulid()}, gen: gen, epoch: h.epoch, parent: parent, fork: fork}
	h.all = append(h.all, l)
	return l
}

func (h *history) event(l *line, at place, typ, data string) place {
	next := place{at.lsn + 1, at.lsn + 1}
	l.events = append(l.events, record.Record{
		Node: h.node, Key: l.key, LSN: next.lsn, PrevLSN: at.event, Gen: l.gen, Epoch: l.epoch, Kind: record.Event,
		Type: typ, Data: []byte(data), Occurred: int64(h.serial), Recorded: 1,
	})
	return next
}

func (h *history) open(run string, parent *line, fork place, gens int64) run1 {
	l := h.branch(run, gens+1, parent, fork)
	o := record.BranchOpened{Parent: parent.key.Branch, ForkLSN: fork.lsn, Reason: "x"}
	return run1{l, h.event(l, fork, record.TypeBranchOpened, string(o.AppendData(nil))), gens + 1}
}

func (h *history) step(name string) {
	r, ok := h.runs[name]
	if !ok {
		l := h.branch(name, 1, nil, place{})
		r = run1{l, h.event(l, place{}, record.TypeRunStarted, "null"), 1}
		l.places = append(l.places, r.head)
	}
	for range h.draw(4, "records") {
		if h.draw(3, "kind") == 0 {
			r.head.lsn++ // a command: the fold does not see it
			continue
		}
		h.serial++
		r.head = h.event(r.live, r.head, "counted", fmt.Sprint(h.serial))
	}
	r.live.places = append(r.live.places, r.head)
	h.runs[name] = r
}

func (h *history) rewind(name string) {
	r, ok := h.runs[name]
	if !ok {
		return
	}
	lines, cuts := r.lineage()
	i := h.draw(len(lines), "ancestor")
	var places []place
	for _, p := range lines[i].places {
		if p.lsn <= cuts[i] {
			places = append(places, p)
		}
	}
	if len(places) > 0 {
		h.runs[name] = h.open(name, lines[i], places[h.draw(len(places), "step")], r.gens)
	}
}

func (h *history) restore() {
	if len(h.backup) == 0 {
		return
	}
	h.epoch += int64(1 + h.draw(12, "epoch"))
	h.runs = map[string]run1{}
	for _, name := range sortedKeys(h.backup) {
		b := h.backup[name]
		h.runs[name] = h.open(name, b.live, b.head, b.gens)
	}
}

// sent is what was sent of everything: the live lineages whole, of what was undone a part, and a parent's kept prefix
// with each child.
func (h *history) sent() (list []record.Record) {
	upto := map[*line]int64{}
	for _, r := range h.runs {
		upto[r.live] = r.head.lsn
	}
	for _, l := range slices.Backward(h.all) {
		if n := len(l.events); h.draw(3, "undone") > 0 {
			upto[l] = max(upto[l], l.events[h.draw(n, "sent")].LSN)
		}
		if upto[l] > 0 && l.parent != nil {
			upto[l.parent] = max(upto[l.parent], l.fork.lsn)
		}
	}
	for _, l := range h.all {
		for _, e := range l.events {
			if e.LSN <= upto[l] {
				list = append(list, e)
			}
		}
	}
	return list
}

// run1 is a run as a backup holds it.
type run1 struct {
	live *line
	head place
	gens int64
}

// lineage is the pieces of a run, root first, with where each is cut.
func (r run1) lineage() (lines []*line, cuts []int64) {
	cut := r.head.lsn
	for l := r.live; l != nil; l = l.parent {
		lines, cuts = append(lines, l), append(cuts, cut)
		cut = l.fork.lsn
	}
	slices.Reverse(lines)
	slices.Reverse(cuts)
	return lines, cuts
}

func (r run1) events() (list []record.Record) {
	lines, cuts := r.lineage()
	for i, l := range lines {
		for _, e := range l.events {
			if e.LSN <= cuts[i] {
				list = append(list, e)
			}
		}
	}
	return list
}

// place is a checkpoint.
type place struct{ lsn, event int64 }

type line struct {
	key    record.BranchKey
	gen    int64
	epoch  int64
	parent *line
	fork   place
	events []record.Record
	places []place
}

func newHistory(t *rapid.T, node string) *history {
	h := &history{t: t, node: node, epoch: 7, runs: map[string]run1{}}
	for range rapid.IntRange(1, 14).Draw(t, "acts") {
		name := []string{"r1", "r2"}[h.draw(2, "run")]
		switch h.draw(10, "act") {
		case 0, 1:
			h.rewind(name)
		case 2:
			h.restore()
		case 3:
			h.backup = map[string]run1{}
			for k, v := range h.runs {
				h.backup[k] = v
			}
		default:
			h.step(name)
		}
	}
	return h
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// spoil adds marks, puts marks in the place of records, and adds other contents.
func spoil(t *rapid.T, sent []record.Record) (list []record.Record, conflicts map[string]bool) {
	conflicts = map[string]bool{}
	for _, r := range sent {
		what := 9
		if r.Type == "counted" {
			what = rapid.IntRange(0, 20).Draw(t, "spoil")
		}
		switch what {
		case 0:
			list = append(list, mark(r, "poison"))
		case 1:
			list = append(list, mark(r, "poison"), r)
		case 2:
			list = append(list, mark(r, "poison"), mark(r, "lost"))
		case 3:
			list = append(list, r, later(r))
			conflicts[keyOf(r)] = true
		default:
			list = append(list, r)
		}
	}
	return list, conflicts
}

func keyOf(r record.Record) string { return fmt.Sprint(r.Source(), " ", r.LSN) }

func withDuplicates(t *rapid.T, list []record.Record) []record.Record {
	all := slices.Clone(list)
	for range rapid.IntRange(0, len(list)).Draw(t, "duplicates") {
		all = append(all, list[rapid.IntRange(0, len(list)-1).Draw(t, "duplicate")])
	}
	return all
}
