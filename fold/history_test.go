package fold

import (
	"fmt"
	"maps"
	"slices"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

// history simulates a node. It records the true history of each run and which events were sent.
type history struct {
	t      *rapid.T
	node   string
	epoch  int64
	serial int
	all    []*historyBranch    // every branch ever opened, including those that a restore discarded
	runs   map[string]runState // the runs of the current epoch
	backup map[string]runState

	db                     string     // the ID that the database sends once it has been upgraded
	removed, backupRemoved []runState // runs whose names are free again, oldest first

	undone map[eventID]bool // the events that were outside the visible history at some time
}

func (h *history) draw(n int, what string) int { return rapid.IntRange(0, n-1).Draw(h.t, what) }

func (h *history) ulid() string {
	h.serial++
	return fmt.Sprintf("01%04d%020d", h.draw(1000, "ulid"), h.serial)
}

func (h *history) branch(run string, gen int64, parent *historyBranch, fork checkpoint) *historyBranch {
	l := &historyBranch{key: record.BranchKey{Tenant: "acme", Run: run, Branch: h.ulid()}, gen: gen, epoch: h.epoch, parent: parent, fork: fork}
	h.all = append(h.all, l)
	return l
}

func (h *history) event(l *historyBranch, at checkpoint, typ, data string) checkpoint {
	next := checkpoint{at.lsn + 1, at.lsn + 1}
	l.events = append(l.events, record.Record{
		Node: h.node, Key: l.key, LSN: next.lsn, PrevLSN: at.event, Gen: l.gen, Epoch: l.epoch, Kind: record.Event,
		Type: typ, Data: []byte(data), Occurred: int64(h.serial), Recorded: 1,
	})
	return next
}

func (h *history) open(run string, parent *historyBranch, fork checkpoint, gens int64) runState {
	l := h.branch(run, gens+1, parent, fork)
	o := record.BranchOpened{Parent: parent.key.Branch, ForkLSN: fork.lsn, Reason: "x"}
	return runState{l, h.event(l, fork, record.TypeBranchOpened, string(o.AppendData(nil))), gens + 1}
}

func (h *history) step(name string) {
	r, ok := h.runs[name]
	if !ok {
		gen := int64(1)
		for _, old := range h.removed {
			if old.live.key.Run == name {
				gen = old.gens + 1
			}
		}
		l := h.branch(name, gen, nil, checkpoint{})
		r = runState{l, h.event(l, checkpoint{}, record.TypeRunStarted, "null"), gen}
		l.checkpoints = append(l.checkpoints, r.head)
	}
	for range h.draw(4, "records") {
		if h.draw(3, "kind") == 0 {
			r.head.lsn++ // a command: the fold does not see it
			continue
		}
		h.serial++
		r.head = h.event(r.live, r.head, "counted", fmt.Sprint(h.serial))
	}
	r.live.checkpoints = append(r.live.checkpoints, r.head)
	h.runs[name] = r
}

func (h *history) rewind(name string) {
	r, ok := h.runs[name]
	if !ok {
		return
	}
	lines, cuts := r.lineage()
	i := h.draw(len(lines), "ancestor")
	var checkpoints []checkpoint
	for _, p := range lines[i].checkpoints {
		if p.lsn <= cuts[i] {
			checkpoints = append(checkpoints, p)
		}
	}
	if len(checkpoints) > 0 {
		h.runs[name] = h.open(name, lines[i], checkpoints[h.draw(len(checkpoints), "step")], r.gens)
	}
}

func (h *history) restore() {
	if len(h.backup) == 0 {
		return
	}
	h.epoch += int64(1 + h.draw(12, "epoch"))
	h.runs, h.removed = map[string]runState{}, slices.Clone(h.backupRemoved)
	for _, name := range sortedKeys(h.backup) {
		b := h.backup[name]
		h.runs[name] = h.open(name, b.live, b.head, b.gens)
	}
}

// visible returns the runs that the fold must show.
func (h *history) visible() []runState {
	return slices.AppendSeq(slices.Clone(h.removed), maps.Values(h.runs))
}

func (h *history) visibleIDs() map[eventID]bool {
	ids := map[eventID]bool{}
	for _, r := range h.visible() {
		for _, e := range r.events() {
			ids[recordID(e)] = true
		}
	}
	return ids
}

// sent returns the events that the node sent: all of each live lineage, and a random prefix of each undone branch. If a
// branch has sent events, its parent's events up to the fork are included.
func (h *history) sent() (list []record.Record) {
	upto := map[*historyBranch]int64{}
	for _, r := range h.visible() {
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

// runState is the state of a run as saved in a backup.
type runState struct {
	live *historyBranch
	head checkpoint
	gens int64
}

// lineage returns the branches of a run's lineage, root first, and the LSN at which each is cut off.
func (r runState) lineage() (lines []*historyBranch, cuts []int64) {
	cut := r.head.lsn
	for l := r.live; l != nil; l = l.parent {
		lines, cuts = append(lines, l), append(cuts, cut)
		cut = l.fork.lsn
	}
	slices.Reverse(lines)
	slices.Reverse(cuts)
	return lines, cuts
}

func (r runState) events() (list []record.Record) {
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

// checkpoint is a position that a run can be rewound to.
type checkpoint struct{ lsn, event int64 }

type historyBranch struct {
	key         record.BranchKey
	gen         int64
	epoch       int64
	parent      *historyBranch
	fork        checkpoint
	events      []record.Record
	checkpoints []checkpoint
}

func newHistory(t *rapid.T, node string) *history {
	return (&history{t: t, node: node, epoch: 7}).generate(false)
}

// generate performs random actions. With remove, they include runs rm.
func (h *history) generate(remove bool) *history {
	h.runs, h.undone = map[string]runState{}, map[eventID]bool{}
	for range rapid.IntRange(1, 14).Draw(h.t, "actions") {
		name := []string{"r1", "r2"}[h.draw(2, "run")]
		if r, ok := h.runs[name]; ok && remove && h.draw(4, "remove") == 0 {
			h.removed = append(h.removed, r)
			delete(h.runs, name)
		}
		switch h.draw(10, "action") {
		case 0, 1:
			h.rewind(name)
		case 2:
			h.restore()
		case 3:
			h.backup, h.backupRemoved = maps.Clone(h.runs), slices.Clone(h.removed)
		default:
			h.step(name)
		}
		visible := h.visibleIDs()
		for _, l := range h.all {
			for _, e := range l.events {
				h.undone[recordID(e)] = h.undone[recordID(e)] || !visible[recordID(e)]
			}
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

// addMarksAndConflicts adds marks, replaces records with marks, and adds conflicting versions.
func addMarksAndConflicts(t *rapid.T, sent []record.Record) (list []record.Record, conflicts map[string]bool) {
	conflicts = map[string]bool{}
	for _, r := range sent {
		what := 9
		if r.Type == "counted" {
			what = rapid.IntRange(0, 20).Draw(t, "corruption")
		}
		switch what {
		case 0:
			list = append(list, mark(r, "poison"))
		case 1:
			list = append(list, mark(r, "poison"), r)
		case 2:
			list = append(list, mark(r, "poison"), mark(r, "lost"))
		case 3:
			list = append(list, r, conflicting(r))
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
