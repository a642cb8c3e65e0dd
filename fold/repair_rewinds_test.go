package fold

import (
	"fmt"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/sqlsteps"
	"postrider/internal/test/testkit"
)

// rewoundRun returns the heads and events of a run whose history has one segment for each rewind. A segment has the event
// that opens its branch, a pause, and a command.
func rewoundRun(rewinds int) (heads []control.Head, events map[string][]record.Record) {
	events = map[string][]record.Record{}
	parent := ""
	for i := range int64(rewinds + 1) {
		branch, fork := fmt.Sprintf("01%024d", i), 3*i
		first := record.Record{Kind: record.Event, Node: "n", DB: simDB, Gen: i + 1, Epoch: 1, Type: "e",
			Key: record.BranchKey{Tenant: simTenant, Run: "r", Branch: branch}, LSN: fork + 1, PrevLSN: max(fork-1, 0)}
		second := first
		second.LSN, second.PrevLSN = fork+2, fork+1
		second.Type = record.TypeRunPaused
		if i > 0 {
			opened := record.BranchOpened{Parent: parent, ForkStep: i, ForkLSN: fork, Reason: "rewind"}
			first.Type, first.Data = record.TypeBranchOpened, opened.AppendData(nil)
		}

		events[branch] = []record.Record{first, second}
		heads = append(heads, control.Head{Run: "r", Branch: branch, Gen: i + 1, Epoch: 1, Parent: parent, ForkLSN: fork,
			Live: i == int64(rewinds), EventLSN: fork + 2, ShipSeq: i + 1})
		parent = branch
	}
	return heads, events
}

// shipRewound adds such a run, of which nothing reaches the fold.
func (m *repairSim) shipRewound(rewinds int) {
	m.heads[record.Partition(simTenant, "r")], m.events = rewoundRun(rewinds)
	m.shipped = int64(rewinds + 1)
}

func sum(steps map[string]int) (total int) {
	for _, n := range steps {
		total += n
	}
	return total
}

func TestCatchUpIsAboutLinearInRewinds(t *testing.T) {
	t.Parallel()
	catchUp := func(rewinds int) map[string]int {
		counter, path := sqlsteps.New(t)
		m := newRepairSimOf(t, openUntilCleanup(t, path, Options{}))
		m.shipRewound(rewinds)
		counter.Take()
		m.tick(4)
		_, err := m.f.Runs(t.Context(), RunFilter{}, nil, 10)
		testkit.Must(t, err)
		steps := counter.Take()

		m.expect(int64(2*(rewinds+1)), 0)
		if m.r.ranges.checks > 5 || m.rangeRequests > 2*(rewinds+1) || m.longestQueue > maxWindow {
			t.Errorf("%d rewinds: %d rounds, %d requests, %d messages queued at once",
				rewinds, m.r.ranges.checks, m.rangeRequests, m.longestQueue)
		}
		return steps
	}

	// Linear is a factor of 4, and quadratic one of 16. Each page of heads reads the branches so far, which adds a little.
	few, many := catchUp(100), catchUp(400)
	if sum(many) > 6*sum(few) {
		t.Errorf("%d SQL steps for 100 rewinds, but %d for 400", sum(few), sum(many))
	}
	for query, steps := range many {
		if steps > 10*few[query] && steps > sum(many)/50 {
			t.Errorf("%d steps for 100 rewinds, but %d for 400: %s", few[query], steps, query)
		}
	}
}

// Each batch of a repair would otherwise read all branches of the run.
func TestRepairUpdatesTheHistoryOfARunOnlyAtItsEnd(t *testing.T) {
	t.Parallel()
	counter, path := sqlsteps.New(t)
	m := newRepairSimOf(t, openUntilCleanup(t, path, Options{}))
	m.shipRewound(100)
	m.drop = func(a *Arrived) bool { return a.control == nil || a.control.heads == nil }
	m.tick(3)

	m.drop, m.batch = nil, 4
	counter.Take()
	m.tick(20)
	steps := sum(counter.Take())
	m.expect(202, 0)
	if perEvent := steps / 202; perEvent > 2500 {
		t.Errorf("%d SQL steps for each event", perEvent)
	}
}

func TestSlowRepairDoesNotBlameTheBroker(t *testing.T) {
	t.Parallel()
	m := newRepairSim(t)
	m.ship(1, 1000)
	m.tick(2)
	m.stalled = true
	for i := 0; m.r.s.monitor.health() == "" && i < 2*overdueAfter*busyFactor; i++ {
		m.tick(1)
		if len(m.queue) > 0 {
			testkit.Must(t, m.r.s.store(t.Context(), m.queue[:1], m.r))
			m.queue = m.queue[1:]
		}
	}
	if health := m.r.s.monitor.health(); !strings.Contains(health, "resends arrive, but") {
		t.Errorf("health is %q", health)
	}
}
