package outbox

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

// modelBranch is the model's view of a branch.
type modelBranch struct {
	id      int64
	tenant  string
	parent  *modelBranch
	fork    int64
	head    int64
	export  int64
	shipped int64
	drained int64    // last LSN that Drain returned in this session
	data    []string // data of each record, starting at LSN fork+1
}

func (l *modelBranch) from() int64 { return max(l.shipped, l.drained) }

// due reports whether Drain must return records of this branch.
func (l *modelBranch) due() bool {
	return l.from() < l.export && (l.parent == nil || l.parent.from() >= l.parent.export)
}

// model is the outbox without a database.
type model struct {
	b        *fixture
	branches map[int64]*modelBranch
	live     []*modelBranch // the live branch of each run
	cursor   *Cursor
	fence    int64
	next     int
	inFlight []Item // drained and not yet acknowledged, in order
}

func (m *model) init(t *rapid.T, b *fixture) {
	m.b, m.branches = b, map[int64]*modelBranch{}
	b.t = t
	for i := range 4 {
		tenant := fmt.Sprintf("t%d", i%2)
		l := &modelBranch{id: b.root(tenant), tenant: tenant}
		m.branches[l.id] = l
		m.live = append(m.live, l)
	}
	m.restart()
}

func (m *model) restart() {
	m.cursor, m.inFlight, m.fence = new(Cursor), nil, m.b.lease()
	for _, l := range m.branches {
		l.drained = 0
	}
}

func (m *model) add(t *rapid.T, l *modelBranch, n int) {
	records := make([]record.Record, n)
	for i := range records {
		m.next++
		data := fmt.Sprint(m.next)
		l.data = append(l.data, data)
		if rapid.Bool().Draw(t, "message") {
			records[i] = message("a/" + data)
			records[i].Data = []byte(data)
		} else {
			records[i] = event(data)
		}
	}
	m.b.add(l.id, records...)
	l.head += int64(n)
	l.export = l.head
}

// rewind forks a run at a random LSN of its live lineage. A branch is never forked at its own fork LSN.
func (m *model) rewind(t *rapid.T) {
	run := rapid.IntRange(0, len(m.live)-1).Draw(t, "run")
	top := m.live[run].head
	var below []int64
	for l := m.live[run]; l != nil; l = l.parent {
		if top <= l.fork || rapid.Bool().Draw(t, "deeper") && l.parent != nil && l.parent.parent != nil {
			below, top = append(below, l.id), l.fork
			continue
		}
		at := rapid.Int64Range(l.fork+1, top).Draw(t, "lsn")
		child := &modelBranch{id: m.b.rewind(l.id, at, below...), tenant: l.tenant, parent: l, fork: at, head: at + 1, export: at + 1, shipped: at,
			data: []string{"null"}}
		l.export = at
		for _, id := range below {
			m.branches[id].export = m.branches[id].fork
		}
		m.branches[child.id] = child
		m.live[run] = child
		return
	}
}

func (m *model) drain(t *rapid.T, limit int) {
	items := m.b.drain(m.cursor, limit)
	for _, it := range items {
		l := m.branches[it.Branch]
		if !l.due() {
			t.Fatalf("drained record %d of branch %d, which is not due: position %d of %d, or its parent is not fully drained", it.LSN, it.Branch, l.from(), l.export)
		}
		if want := l.from() + 1; it.LSN != want {
			t.Fatalf("record %d of branch %d, want %d", it.LSN, it.Branch, want)
		}
		if want := l.data[it.LSN-l.fork-1]; string(it.Data) != want {
			t.Fatalf("record %d of branch %d holds %s, want %s", it.LSN, it.Branch, it.Data, want)
		}
		if it.Key.Tenant != l.tenant {
			t.Fatalf("record of tenant %s, want %s", it.Key.Tenant, l.tenant)
		}
		l.drained = it.LSN
	}
	m.inFlight = append(m.inFlight, items...)
	if len(items) < limit {
		for _, l := range m.branches {
			if l.due() {
				t.Fatalf("drained %d records with limit %d, but branch %d has LSNs %d to %d pending", len(items), limit, l.id, l.from()+1, l.export)
			}
		}
	}
}

// ack acknowledges the first n records in flight as a relay does, with one Shipped per branch.
func (m *model) ack(t *rapid.T, n int) {
	marks := map[int64]Shipped{}
	for _, it := range m.inFlight[:n] {
		marks[it.Branch] = shippedUpTo(it)
	}
	m.inFlight = m.inFlight[n:]
	if err := m.b.Ack(t.Context(), m.fence, slices.Collect(maps.Values(marks))); err != nil {
		t.Fatal(err)
	}
	for id, s := range marks {
		m.branches[id].shipped = max(m.branches[id].shipped, s.LSN)
		m.cursor.Settle(id, s.LSN)
		if l := m.branches[id]; l.drained <= s.LSN {
			l.drained = 0
		}
	}
}

// check compares Stats with a count of all rows in view record_state.
func (m *model) check(t *rapid.T) {
	var want Stats
	rows, err := m.b.store.Reader().QueryContext(t.Context(), `SELECT s.state, s.recorded_us, length(o.data) + length(o.type) + COALESCE(length(o.topic), 0)
		FROM record_state s JOIN outbox o ON o.id = s.id`)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var state string
		var at, bytes int64
		if err := rows.Scan(&state, &at, &bytes); err != nil {
			t.Fatal(err)
		}
		switch state {
		case "pending":
			want.Pending++
			want.PendingBytes += bytes
			if want.OldestUS == 0 || at < want.OldestUS {
				want.OldestUS = at
			}
		case "shipped":
			want.Shipped++
		case "withheld":
			want.Withheld++
		default:
			t.Fatalf("state %q", state)
		}
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	got, err := m.b.Stats(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	if got != want {
		t.Fatalf("stats %+v, want %+v", got, want)
	}
	m.b.checkSummary()
	var model Stats
	for _, l := range m.branches {
		model.Pending += max(0, l.export-l.shipped)
		model.Shipped += l.shipped - l.fork
		model.Withheld += l.head - max(l.export, l.shipped)
	}
	if got.Pending != model.Pending || got.Shipped != model.Shipped || got.Withheld != model.Withheld {
		t.Fatalf("stats %+v, the model has %+v", got, model)
	}
}

// For any sequence of appends, rewinds, drains, returns, acknowledgements and lost sessions, Drain returns each exportable
// record once per session and in order. In the end, all exportable records are shipped, and no others.
func TestOutboxAgreesWithItsModel(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rapid.Check(t, func(t *rapid.T) {
		// All cases share one database, because opening one takes longer than a case. Ship the previous case's leftovers.
		b.t = t
		if b.n > 0 {
			b.exec("UPDATE branch SET shipped = max(shipped, exportable), shipped_bytes = max(shipped_bytes, export_bytes)")
			b.exec("DELETE FROM outbox")
			b.exec("UPDATE branch SET fork_lsn = 0, shipped = 0, exportable = 0, head_lsn = 0")
		}
		m := &model{}
		m.init(t, b)
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				l := m.live[rapid.IntRange(0, len(m.live)-1).Draw(t, "run")]
				m.add(t, l, rapid.IntRange(1, 40).Draw(t, "records"))
			},
			"rewind": func(t *rapid.T) { m.rewind(t) },
			"drain":  func(t *rapid.T) { m.drain(t, rapid.SampledFrom([]int{1, 7, 64, 1000}).Draw(t, "limit")) },
			"ack": func(t *rapid.T) {
				if len(m.inFlight) == 0 {
					t.Skip()
				}
				m.ack(t, rapid.IntRange(1, len(m.inFlight)).Draw(t, "records"))
			},
			"return": func(t *rapid.T) {
				if len(m.inFlight) == 0 {
					t.Skip()
				}
				n := rapid.IntRange(0, len(m.inFlight)-1).Draw(t, "sent")
				m.cursor.Return(m.inFlight[n:])
				for _, it := range slices.Backward(m.inFlight[n:]) {
					m.branches[it.Branch].drained = it.LSN - 1
				}
				m.inFlight = m.inFlight[:n]
			},
			"restart": func(t *rapid.T) { m.restart() },
			"":        m.check,
		})
		m.restart()
		for before := -1; before != len(m.inFlight); {
			before = len(m.inFlight)
			m.drain(t, 64)
		}
		if len(m.inFlight) > 0 {
			m.ack(t, len(m.inFlight))
		}
		for _, l := range m.branches {
			if l.shipped < l.export {
				t.Fatalf("branch %d is shipped up to %d of %d", l.id, l.shipped, l.export)
			}
		}
		m.check(t)
	})
}
