package fold

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/sqlsteps"
)

// gateway builds the messages of one simulated node. All gateways use the same run names.
type gateway struct {
	name, tenant, db string
	epoch, seq       int64
}

func newGateway(i int, tenant string) *gateway {
	name := fmt.Sprintf("edge-%05d", i)
	return &gateway{name: name, tenant: tenant, db: record.DatabaseID(name), epoch: 1}
}

func (g *gateway) state(online bool) Arrived {
	b := control.Birth{Node: g.name, Instance: "i", DB: g.db, Epoch: g.epoch, BackupEpoch: g.epoch - 1, Online: online}
	b.Tenants = []string{g.tenant}
	return Arrive(record.Topics{}, record.Topics{}.NodeState(g.name), b.Append(nil))
}

// ships returns the messages of some events of a run.
func (g *gateway) ships(run string, events ...record.Record) (list []Arrived) {
	for _, r := range events {
		r.Node, r.DB, r.Key.Tenant, r.Key.Run = g.name, g.db, g.tenant, run
		list = append(list, Arrived{Record: r})
	}
	return list
}

// reply returns a control message on a resend topic.
func (g *gateway) reply(run string, payload []byte) Arrived {
	return Arrive(record.Topics{}, record.Topics{}.Resend(g.tenant, "f", g.name, run), payload)
}

// heads returns complete heads for every partition.
func (g *gateway) heads(gone *control.Gone, runs ...control.Head) (list []Arrived) {
	g.seq++
	for part := range record.Partitions {
		h := &control.Heads{Node: g.name, DB: g.db, Epoch: g.epoch, Seq: g.seq, Gone: gone}
		h.Runs = slices.DeleteFunc(slices.Clone(runs), func(h control.Head) bool { return record.Partition(g.tenant, h.Run) != part })
		where := record.Topic{Kind: record.HeadsTopic, Tenant: g.tenant, Part: part, Node: g.name}
		list = append(list, Arrived{control: &controlMessage{topic: where, heads: h}})
	}
	return list
}

func liveHead(run, letter string, lsn int64) control.Head {
	return control.Head{Run: run, Branch: ulid(letter), Gen: 1, Epoch: 1, Live: true, EventLSN: lsn}
}

// life returns the messages of a node, in phases. They leave rows in all tables that grow with the fleet.
func (g *gateway) life() (phases [][]Arrived) {
	add := func(lists ...[]Arrived) { phases = append(phases, slices.Concat(lists...)) }
	add([]Arrived{g.state(true)}, g.heads(nil))
	add(g.ships("pump", chain("B", 1, 3)...), g.ships("job", chain("A", 1, 2)...), g.ships("old", chain("E", 1, 2)...),
		g.ships("valve", ev("D", 1, 0), ev("D", 4, 3), ev("D", 7, 6)))

	// A duplicate, a conflict, a mark, a rewind, a hole, a missing tail, an expired run and a malformed message.
	hole := control.Hole{Branch: ulid("D"), Gen: 1, Epoch: 1, From: 1, To: 3, DB: g.db}
	add(g.ships("pump", ev("B", 1, 0), ev("B", 2, 1, data("0")), mark(ev("B", 4, 3), "too large"), opened("C", "B", 3, 3, gen(2, 1))),
		[]Arrived{g.reply("valve", hole.Append(nil)), g.reply("valve", []byte("{"))},
		g.heads(&control.Gone{Upto: ulid("A")}, liveHead("valve", "D", 9)))

	// A restore, after which the node confirms an event and goes offline before its heads are complete.
	g.epoch++
	confirmed := ev("B", 2, 1, func(r *record.Record) { r.Confirmed = 2 })
	add([]Arrived{g.state(true)}, g.ships("pump", opened("F", "C", 4, 4, gen(3, 2)), confirmed))
	add(slices.DeleteFunc(g.heads(nil, liveHead("valve", "D", 9), liveHead("job", "A", 2)), func(a Arrived) bool {
		return a.control.topic.Part == record.Partition(g.tenant, "old") && len(a.control.heads.Runs) == 0
	}))
	add(g.heads(&control.Gone{Upto: ulid("A")})[record.Partition(g.tenant, "job"):][:1], []Arrived{g.state(false)})
	return phases
}

// rangeDriver stores batches and runs the range requester, as a subscriber does. Time passes only in tick.
type rangeDriver struct {
	t testing.TB
	s *Subscriber
	r *requester
}

func newRangeDriver(t testing.TB, f *Fold, requested func(control.Range)) *rangeDriver {
	s, err := NewSubscriber(f, SubscriberOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return &rangeDriver{t: t, s: s, r: newRequester(s, func(_ string, payload []byte) error {
		q, err := control.ParseSync(payload)
		for _, r := range q.Ranges {
			requested(r)
		}
		return err
	})}
}

func (d *rangeDriver) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *rangeDriver) store(arrived []Arrived) {
	d.t.Helper()
	for batch := range slices.Chunk(arrived, maxBatch) {
		d.s.lag.begin()
		_, err := d.s.fold.Apply(d.t.Context(), batch)
		d.must(err)
		d.s.lag.stored(batch)
		for _, a := range batch {
			if a.control != nil && a.control.birth != nil {
				d.s.presence.update(a.control.birth)
			}
		}

		d.r.observe(batch)
		d.r.ranges.observe(d.r.takeObservations())
		d.request()
	}
}

func (d *rangeDriver) request() {
	d.t.Helper()
	for again := true; again; again = len(d.r.wake) > 0 {
		select {
		case <-d.r.wake:
		default:
		}
		d.must(d.r.ranges.request(d.t.Context()))
	}
}

func (d *rangeDriver) tick() {
	d.t.Helper()
	d.r.tick++
	d.must(d.r.ranges.onTick(d.t.Context()))
	d.request()
}

// stepsOfOneNode returns the steps that each statement takes for the life of one node, after those of a fleet.
func stepsOfOneNode(t *testing.T, fleet int, tenantOf func(node int) string) map[string]int {
	counter, path := sqlsteps.New(t)
	f := openAt(t, path, Options{})
	d := newRangeDriver(t, f, func(control.Range) {})
	defer func() { d.must(f.Close()) }()

	live := func(first, last int) {
		after, err := f.LastCursor(t.Context())
		d.must(err)

		var lives [][][]Arrived
		for i := first; i <= last; i++ {
			lives = append(lives, newGateway(i, tenantOf(i)).life())
		}
		for phase := range lives[0] {
			var batch []Arrived
			for _, life := range lives {
				batch = append(batch, life[phase]...)
			}
			d.store(batch)
			d.tick()
			d.tick()
		}
		for range 30 { // the requests time out, and the runs then wait for their nodes
			d.tick()
		}

		_, err = f.Changes(t.Context(), after, 100)
		d.must(err)
		_, _, err = f.Updates(t.Context(), after, 100)
		d.must(err)
		_, err = f.Prune(t.Context(), 0)
		d.must(err)
	}

	live(1, fleet)
	for table := range strings.FieldsSeq("cursor restore record visible undecided change pruned confirmed hole joined loss doubt") {
		var rows int
		d.must(f.store.Get(t.Context(), "SELECT count(*) FROM "+table, nil, &rows))
		if rows < fleet/2 {
			t.Errorf("table %s has %d rows for %d nodes, so a scan would go unnoticed", table, rows, fleet)
		}
	}

	counter.Take()
	live(0, 0)
	return counter.Take()
}

// No statement that the fold runs for a node's messages, repair, change feed or retention reads the rows of other nodes.
func TestCostOfANodeDoesNotDependOnTheFleet(t *testing.T) {
	t.Parallel()
	const small, large = 2, 50
	for name, tenantOf := range map[string]func(int) string{
		"one tenant":          func(int) string { return "acme" },
		"one tenant per node": func(node int) string { return fmt.Sprint("t", node) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			few, many := stepsOfOneNode(t, small, tenantOf), stepsOfOneNode(t, large, tenantOf)
			for query, steps := range many {
				if steps >= few[query]+large {
					t.Errorf("%d steps among %d nodes, but %d among %d: %s", steps, large, few[query], small, query)
				}
			}

			for _, query := range []string{"DELETE FROM cursor", "DELETE FROM run", "FROM doubt d", "INSERT INTO loss"} {
				ran := false
				for text, steps := range many {
					ran = ran || steps > 0 && strings.Contains(text, query)
				}
				if !ran {
					t.Errorf("no steps were counted for %s", query)
				}
			}
		})
	}
}

// The monitor reads only the cursors that have moved, and the heads requester only those of an unfinished reply.
func TestCostOfPollingANodeDoesNotDependOnAHealthyFleet(t *testing.T) {
	t.Parallel()
	steps := func(fleet int) map[string]int {
		counter, path := sqlsteps.New(t)
		f := openAt(t, path, Options{})
		d := newRangeDriver(t, f, func(control.Range) {})
		defer func() { d.must(f.Close()) }()
		d.must(d.s.monitor.connected(t.Context()))

		join := func(first, last int) {
			var batch []Arrived
			for i := first; i <= last; i++ {
				g := newGateway(i, "acme")
				batch = slices.Concat(batch, []Arrived{g.state(true)}, g.heads(nil))
				batch[len(batch)-1].control.heads.More = i == 0
			}
			d.must(d.s.store(t.Context(), batch, d.r))
			for range 2 * checkInterval {
				d.must(d.r.step(t.Context(), true))
				d.must(d.s.monitor.tick(t.Context(), d.r.sync.publish))
			}
		}

		join(1, fleet)
		counter.Take()
		join(0, 0)
		return counter.Take()
	}

	const small, large = 2, 50
	few, many := steps(small), steps(large)
	for query, n := range many {
		if n >= few[query]+large {
			t.Errorf("%d steps among %d nodes, but %d among %d: %s", n, large, few[query], small, query)
		}
	}
	if many[movedCursorsSQL] == 0 {
		t.Error("no steps were counted for the cursors that have moved")
	}
}
