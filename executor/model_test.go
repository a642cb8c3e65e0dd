package executor

import (
	"context"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// The model tracks runs, branches and inputs without a database, following the rules of rewind.
type (
	mRun struct {
		name     string
		live     *mBranch
		lines    []*mBranch
		claimed  *mInput // claimed by a crashed process or by the current one
		attempts int64   // attempts that crashed the process
	}
	mBranch struct {
		run                            *mRun
		parent                         *mBranch
		fork                           int // the fork step
		forkLSN, lsn, exported, marked int64
		steps                          []mStep // from step fork+1
	}
	mStep struct {
		input   string
		lsn     int64
		replyTo string   // of the input
		sent    []string // the IDs of its commands for other runs
	}
	mPosition struct {
		line *mBranch
		step int
	}
	mInput struct {
		run                          *mRun
		id, command, replyTo         string
		timer                        bool // due far in the future
		created, consumed, cancelled *mPosition
		script                       mScript
	}
	mScript struct {
		Events   int
		Commands []mCommand
		Cancel   []string
	}
	mCommand struct {
		ID, ReplyTo string
		To          int
		Timer       bool
	}
	model struct {
		n      *node
		runs   []*mRun
		inputs []*mInput // in order of arrival
		seen   map[string]bool
		next   int
		prefix string
	}
)

func (s *mScript) json(m *model) string {
	var b strings.Builder
	b.WriteString(`{"events": [`)
	for i := range s.Events {
		fmt.Fprintf(&b, `%.*s{"type": "e"}`, min(i, 1), ",")
	}
	b.WriteString(`], "commands": [`)
	for i, c := range s.Commands {
		in := "0s"
		if c.Timer {
			in = "10h"
		}
		fmt.Fprintf(&b, `%.*s{"run": %q, "type": "t", "id": %q, "reply_to": %q, "in": %q, "data": {}}`,
			min(i, 1), ",", m.runs[c.To].name, c.ID, c.ReplyTo, in)
	}
	fmt.Fprintf(&b, `], "cancel": [%s]}`, strings.Join(s.Cancel, ","))
	return b.String()
}

// on reports whether a position is on its run's live lineage.
func (p *mPosition) on() bool {
	upTo := math.MaxInt
	for l := p.line.run.live; l != nil; l = l.parent {
		if l == p.line {
			return p.step <= upTo
		}
		upTo = l.fork
	}
	return false
}

// steps lists the live lineage, from step 1.
func (r *mRun) steps() (list []mStep) {
	upTo := math.MaxInt
	for l := r.live; l != nil; l = l.parent {
		own := l.steps[:min(len(l.steps), upTo-l.fork)]
		list = append(slices.Clone(own), list...)
		upTo = min(upTo, l.fork)
	}
	return list
}

func (in *mInput) pending() bool { return in.consumed == nil && in.cancelled == nil }

func (m *model) pending(r *mRun) (list []*mInput) {
	for _, in := range m.inputs {
		if in.run == r && in.pending() && !in.timer {
			list = append(list, in)
		}
	}
	for _, in := range m.inputs { // timers are due last
		if in.run == r && in.pending() && in.timer {
			list = append(list, in)
		}
	}
	return list
}

// releaseClaim clears the run's claim and attempts if the claim is on this input.
func (r *mRun) releaseClaim(in *mInput) {
	if r.claimed == in {
		r.claimed, r.attempts = nil, 0
	}
}

func (m *model) step(r *mRun) {
	list := m.pending(r)
	if len(list) == 0 || list[0].timer {
		return
	}
	in, l := list[0], r.live
	at := &mPosition{l, l.fork + len(l.steps) + 1}
	in.consumed = at
	r.releaseClaim(r.claimed)
	for _, id := range in.script.Cancel {
		for _, other := range m.inputs {
			if other.pending() && other.created != nil && other.created.line.run == r && fmt.Sprintf("%q", other.command) == id {
				other.cancelled = at
				other.run.releaseClaim(other)
				delete(m.seen, other.run.name+" "+other.id) // the ID can be reused
			}
		}
	}
	var sent []string
	for i, c := range in.script.Commands {
		to := m.runs[c.To]
		cmd := &mInput{run: to, command: c.ID, replyTo: c.ReplyTo, timer: c.Timer, created: at}
		if c.ID != "" && to != r {
			sent = append(sent, c.ID)
		}
		if c.ID != "" {
			cmd.id = "pr:n1/d/" + r.name + "/" + c.ID
			if m.seen[to.name+" "+cmd.id] {
				continue
			}
			m.seen[to.name+" "+cmd.id] = true
		} else {
			cmd.id = fmt.Sprintf("/%d/%d", at.step, i) // the real ID starts with the branch
		}
		m.inputs = append(m.inputs, cmd)
	}
	l.lsn += int64(in.script.Events)
	l.exported = l.lsn
	l.steps = append(l.steps, mStep{in.id, l.lsn, in.replyTo, sent})
}

// askedAt returns the number of the step whose command the input of step n answers, or 0. A command with the ID of an
// unanswered one only repeats it.
func askedAt(steps []mStep, n int) (asked int) {
	id, answered := steps[n-1].replyTo, true
	for i, s := range steps[:n-1] {
		answered = answered || s.replyTo == id
		if answered && slices.Contains(s.sent, id) {
			asked, answered = i+1, false
		}
	}
	return asked
}

func (m *model) rewind(r *mRun, to int, given bool, injected string) {
	before := r.steps()
	old := map[*mBranch]int{} // last live step of each branch
	upTo := math.MaxInt
	for l := r.live; l != nil; l = l.parent {
		old[l] = min(upTo, l.fork+len(l.steps))
		upTo = l.fork
	}
	holder := r.live
	for holder.parent != nil && to <= holder.fork {
		holder.exported = min(holder.exported, holder.forkLSN)
		holder = holder.parent
	}
	lsn := int64(1)
	if to > holder.fork {
		lsn = holder.steps[to-holder.fork-1].lsn
	}
	holder.exported = lsn
	r.live = &mBranch{run: r, parent: holder, fork: to, forkLSN: lsn, lsn: lsn + 1, exported: lsn + 1, marked: lsn}
	r.lines = append(r.lines, r.live)

	abandoned := func(p *mPosition) bool { upTo, was := old[p.line]; return was && p.step <= upTo && p.step > to }
	kept := m.inputs[:0]
	for _, in := range m.inputs {
		if in.created != nil && abandoned(in.created) && !(in.consumed != nil && in.consumed.on()) {
			delete(m.seen, in.run.name+" "+in.id)
			if in.consumed == nil {
				in.run.releaseClaim(in)
				continue
			}
		}
		kept = append(kept, in)
	}
	m.inputs = kept
	for _, in := range m.inputs {
		own := in.created != nil && in.created.line.run == r
		if in.consumed != nil && abandoned(in.consumed) && (in.created == nil || in.created.on()) {
			if asked := askedAt(before, in.consumed.step); own || given || 0 < asked && asked <= to {
				in.consumed = nil
			}
		}
		if in.cancelled != nil && abandoned(in.cancelled) && in.created.on() && !m.seen[in.run.name+" "+in.id] {
			in.cancelled = nil
			m.seen[in.run.name+" "+in.id] = true
		}
	}
	r.releaseClaim(r.claimed)
	if injected != "" {
		at := len(m.inputs) // insert before the first due input and others from the same step
		if list := m.pending(r); len(list) > 0 && !list[0].timer {
			at = slices.IndexFunc(m.inputs, func(in *mInput) bool { return in == list[0] || in.created != nil && in.created == list[0].created })
		}
		m.inputs = slices.Insert(m.inputs, at, &mInput{run: r, id: injected})
	}
}

func (m *model) check(t *rapid.T) {
	m.n.checkRunCounts(t)
	for _, r := range m.runs {
		d := m.n.Show(r.name)
		steps := r.steps()
		want := "null"
		if len(steps) > 0 {
			want = fmt.Sprint(len(steps))
		}
		if string(d.State) != want || d.LSN != r.live.lsn || int(d.Step) != len(steps) || int(d.Gen) != len(r.lines) {
			t.Fatalf("run %s: state %s, LSN %d, step %d, gen %d; want state %s, LSN %d, step %d, gen %d",
				r.name, d.State, d.LSN, d.Step, d.Gen, want, r.live.lsn, len(steps), len(r.lines))
		}
		if d.Attempts != r.attempts {
			t.Fatalf("run %s: %d attempts, want %d", r.name, d.Attempts, r.attempts)
		}
		has := m.n.StepInputs(r.name)
		if !slices.EqualFunc(has, steps, func(id string, s mStep) bool { return strings.HasSuffix(id, s.input) }) {
			t.Fatalf("run %s: steps consumed %v, want %v", r.name, has, steps)
		}
		if got := len(m.n.Exported(r.name)); got != int(r.live.lsn) {
			t.Fatalf("run %s: %d records on the live lineage, want %d", r.name, got, r.live.lsn)
		}
		pending := strings.Split(m.n.Value(`SELECT group_concat(input_id, ' ') FROM (SELECT input_id FROM inbox JOIN run r ON r.id = run WHERE r.name = ?
			AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL ORDER BY due_us, inbox.id)`, r.name), " ")
		if pending[0] == "" {
			pending = nil
		}
		if list := m.pending(r); !slices.EqualFunc(pending, list, func(id string, in *mInput) bool { return strings.HasSuffix(id, in.id) }) {
			var ids []string
			for _, in := range list {
				ids = append(ids, in.id)
			}
			t.Fatalf("run %s: pending inputs %v, want %v", r.name, pending, ids)
		}
		for i, b := range d.Branches {
			l := r.lines[i]
			export := m.n.Value("SELECT exportable FROM branch WHERE ulid = ?", b.Branch)
			if export != fmt.Sprint(l.exported) || b.Shipped != l.marked || b.LSN != l.lsn || b.ForkLSN != l.forkLSN || int(b.ForkStep) != l.fork || b.Live != (l == r.live) {
				t.Fatalf("run %s, branch %d: %+v, exportable %s; want %+v", r.name, i+1, b, export, l)
			}
		}
	}
}

// ship drains everything as a new session does and acknowledges some of it.
func (m *model) ship(t *rapid.T, acked bool) {
	box := outbox.New(m.n.store, "n1")
	fence, err := box.Lease(context.Background(), "test")
	testkit.Must(t, err)
	var cursor outbox.Cursor
	var items []outbox.Item
	for {
		more, err := box.Drain(context.Background(), "", &cursor, 100)
		testkit.Must(t, err)
		if len(more) == 0 {
			break
		}
		items = append(items, more...)
	}
	want := int64(0)
	for _, r := range m.runs {
		for _, l := range r.lines {
			want += max(0, l.exported-l.marked)
		}
	}
	if int(want) != len(items) {
		t.Fatalf("%d records are pending, want %d", len(items), want)
	}
	if !acked || len(items) == 0 {
		return
	}
	var marks []outbox.Shipped
	for _, it := range items[:rapid.IntRange(1, len(items)).Draw(t, "acknowledged")] {
		marks = append(marks, outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded})
		for _, r := range m.runs {
			if r.name == it.Key.Run {
				r.lines[it.Gen-1].marked = it.LSN
			}
		}
	}
	testkit.Must(t, box.Ack(context.Background(), fence, marks))
}

// After any mix of inputs, steps, crashes, shipping and rewinds, the states, inputs and exported lineages match the model.
func TestExecutorAgreesWithItsModel(t *testing.T) {
	t.Parallel()
	agents := singleAgent(agent.Func(scripted))
	o := noBackoff
	o.MaxAttempts = 1e6 // so that crashes never pause a run
	n := newNode(t, agents, o)
	n.stopping.Store(true) // one step at a time
	cases := 0
	rapid.Check(t, func(t1 *rapid.T) {
		n.T = t1
		// All cases share one database, and each has its own runs.
		cases++
		m := &model{n: n, seen: map[string]bool{}, prefix: fmt.Sprintf("c%d-", cases)}
		n.Exec("UPDATE branch SET shipped = max(shipped, exportable), shipped_bytes = max(shipped_bytes, export_bytes)")
		n.Exec("UPDATE run SET status = 'failed' WHERE status <> 'failed'")
		n.Exec("UPDATE meta SET done_runs = 0, failed_runs = (SELECT count(*) FROM run)")
		for i := range 3 {
			r := &mRun{name: fmt.Sprintf("%sr%d", m.prefix, i)}
			r.live = &mBranch{run: r, lsn: 1, exported: 1}
			r.lines = []*mBranch{r.live}
			m.runs = append(m.runs, r)
			n.Send("a", r.name, "first", "{}")
			m.inputs = append(m.inputs, &mInput{run: r, id: "first"})
		}
		run := func(t *rapid.T) *mRun { return m.runs[rapid.IntRange(0, 2).Draw(t, "run")] }
		take := func(r *mRun) {
			n.workOn(r.name)
			m.step(r)
		}
		crash := func() {
			n.restart(t, agents, o)
			n.stopping.Store(true)
		}
		t1.Repeat(map[string]func(*rapid.T){
			"send": func(t *rapid.T) {
				r := run(t)
				var s mScript
				s.Events = rapid.IntRange(0, 3).Draw(t, "events")
				for range rapid.IntRange(0, 3).Draw(t, "commands") {
					id := rapid.SampledFrom([]string{"", "c0", "c1", "c2"})
					s.Commands = append(s.Commands, mCommand{ID: id.Draw(t, "command"), ReplyTo: id.Draw(t, "reply to"),
						To: rapid.IntRange(0, 2).Draw(t, "to"), Timer: rapid.Bool().Draw(t, "timer")})
				}
				s.Cancel = rapid.SliceOfN(rapid.SampledFrom([]string{`"c0"`, `"c1"`, `"c2"`}), 0, 2).Draw(t, "cancel")
				m.next++
				in := &mInput{run: r, id: fmt.Sprint("i", m.next), script: s}
				if out := n.Send("a", r.name, in.id, s.json(m)); out.Duplicate {
					t.Fatalf("new input %s was reported as a duplicate", in.id)
				}
				m.inputs = append(m.inputs, in)
				if out := n.Send("a", r.name, in.id, s.json(m)); !out.Duplicate {
					t.Fatalf("repeated input %s was not reported as a duplicate", in.id)
				}
			},
			"step":  func(t *rapid.T) { take(run(t)) },
			"steps": func(t *rapid.T) { r := run(t); take(r); take(r); take(r) },
			"crash": func(*rapid.T) { crash() },
			"crash in steps": func(t *rapid.T) {
				boot := rapid.SampledFrom([]string{n.boot, n.boot, "before"}).Draw(t, "boot")
				var inFlight []*mRun
				alone := false // the flag of the last claim in flight
				for _, r := range m.runs[:rapid.IntRange(1, 3).Draw(t, "in flight")] {
					h := claimInfo{alone: rapid.Bool().Draw(t, "alone"), boot: boot}
					id := n.RunID(r.name)
					n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
						_, err := n.claimAs(ctx, tx, id, h)
						return err
					})
					if list := m.pending(r); len(list) > 0 && !list[0].timer {
						r.claimed = list[0]
						inFlight, alone = append(inFlight, r), h.alone
					}
				}
				if len(inFlight) == 1 && alone && boot == n.boot {
					inFlight[0].attempts++
				}
				crash()
			},
			"ship":     func(t *rapid.T) { m.ship(t, true) },
			"lose ack": func(t *rapid.T) { m.ship(t, false) },
			"rewind": func(t *rapid.T) {
				r := run(t)
				to := rapid.IntRange(0, len(r.steps())).Draw(t, "to")
				how := admin.Rewinding{Run: r.name, To: int64(to), AllInputs: rapid.Bool().Draw(t, "inputs")}
				if rapid.Bool().Draw(t, "inject") {
					how.Inject = &Input{Type: "t", Data: []byte("{}"), Source: "cli"}
				}
				dry := how
				dry.DryRun = true
				would, did := n.RewindWith(dry), n.RewindWith(how)
				m.rewind(r, to, how.AllInputs, did.Injected)
				did.Branch, did.DryRun, did.Injected = "", true, ""
				if !reflect.DeepEqual(would, did) {
					t.Fatalf("the dry run returned\n%+v\nbut the rewind returned\n%+v", would, did)
				}
			},
			"": m.check,
		})
	})
}
