// This file specifies Postrider's core: seven behaviors, with one test each. docs/guarantees.md has the promises that build
// on them. Every test has a site of its own:
//
//	node (executor ─▶ outbox ─▶ relay) ─▶ link ─▶ broker ─▶ fold
//
// The link is a proxy that injects network faults and records the events that it passes to the broker. The node hosts one
// agent, which takes a list of words, appends them to its state and emits an event for each. The word "end" ends the run.
// spec_fixture_test.go builds the site.

package main_test

import (
	"slices"
	"sync"
	"testing"

	"postrider/executor/admin"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// Each run has a branch of its own. Tenants may use the same run names.
var (
	door    = run{"north", "door"}
	allRuns = []run{door, {"north", "pump"}, {"south", "door"}, {"south", "pump"}, {"west", "door"}, {"west", "pump"}}
)

// The metrics of the lag.
const (
	pendingRecords = "postrider_outbox_pending_records"
	pendingBytes   = "postrider_outbox_pending_bytes"
	oldestPending  = "postrider_outbox_oldest_pending_timestamp_seconds"
)

// 1. A step's state, its records and the consumption of its input commit together, or not at all.
func TestStateAndRecordsCommitTogether(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startNode()
	s.step(door, "first")
	s.awaitShipped()
	records := s.countOutbox()

	// The second step fails at the end of its transaction, after it has written its state and its record.
	s.execute(`CREATE TRIGGER fault BEFORE UPDATE ON run
		WHEN (SELECT head_step FROM branch WHERE id = NEW.live) = 2
		BEGIN SELECT RAISE(ABORT, 'injected fault'); END`)
	second := s.send(door, "second")
	testkit.Eventually(t, "the commit fails", func() bool { return s.log.Count("injected fault") > 0 })

	// Nothing of the step remains.
	expect(t, "the state", s.state(door), "first")
	equal(t, "records in the outbox", s.countOutbox(), records)
	equal(t, "pending inputs", s.show(door).Pending, 1)
	expect(t, "the broker's events", s.published(door), "first")

	// Without the fault, the step is repeated, and all of it takes effect once.
	s.execute("DROP TRIGGER fault")
	s.await(second)
	s.awaitShipped()
	expect(t, "the state", s.state(door), "first", "second")
	expect(t, "the broker's events", s.published(door), "first", "second")
}

// 2. Runs finish while the broker is down, and the executor never calls it.
func TestRunsFinishWithTheBrokerDown(t *testing.T) {
	t.Parallel()
	finishAllRuns := func(t *testing.T, s *site) {
		for _, r := range allRuns {
			s.step(r, "working")
			s.step(r, "end")
			equal(t, "the run's status", s.show(r).Status, "done")
		}
		equal(t, "shipped records", s.metric("postrider_relay_acked_total"), 0)
		equal(t, "pending records", s.metric(pendingRecords), float64(s.countOutbox()))
	}

	t.Run("connections are refused", func(t *testing.T) {
		s := newSite(t)
		s.startNodeOffline()
		finishAllRuns(t, s)
	})

	// A step that waited for this broker would hang, and a step that dialed it would add a connection.
	t.Run("the broker never answers", func(t *testing.T) {
		s := newSite(t)
		s.link.Stall(true)
		s.startNode()
		s.link.Await("the relay's connection", func(c mqtttest.Counts) bool { return c.Connections > 0 })

		finishAllRuns(t, s)
		equal(t, "connections, including the relay's", s.link.Counts().Connections, 1)
	})
}

// 3. After an outage everything ships, in order within each of several interleaved branches.
func TestBacklogShipsInOrderWithinEachBranch(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startNodeOffline()
	words := numbers(1, 150)
	for part := range slices.Chunk(words, 50) {
		s.stepAllRuns(part...)
	}

	s.link.Refuse(false)
	s.awaitShipped()

	for _, r := range allRuns {
		expect(t, "the broker's events", s.published(r), words...)
		expect(t, "the fold's history", s.folded(r), words...)
		equal(t, "the branch was interleaved with others", s.interleaved(r), true)
	}
}

// 4. Lost acknowledgements make the relay publish records again, which changes nothing at the fold.
func TestLostAcknowledgementsChangeNothingAtTheFold(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startNode()
	s.stepAllRuns("hello")
	s.awaitShipped()

	// The broker and the fold get three events of each run, but the relay gets no acknowledgement.
	s.link.DropPubacks(-1)
	s.stepAllRuns("one", "two", "three")
	testkit.Eventually(t, "the broker has all events", func() bool {
		return !slices.ContainsFunc(allRuns, func(r run) bool { return len(s.published(r)) < 4 })
	})
	s.awaitFold()
	afterOneDelivery := s.dumpFold()

	// On its next connection, the relay publishes all 18 again.
	s.link.Refuse(true)
	s.link.Cut()
	s.link.DropPubacks(0)
	s.link.Refuse(false)
	s.awaitShipped()

	equal(t, "duplicates that reached the fold", s.verifyFold().Duplicates, 18)
	equal(t, "the fold's histories", s.dumpFold(), afterOneDelivery)
	expect(t, "the fold's history", s.folded(door), "hello", "one", "two", "three")
}

// 5. A relay that dies in mid-batch loses nothing, and does not disturb the executor.
//
// The test is not parallel, because a child process briefly inherits the listeners of every running test.
func TestRelayDiesInMidBatch(t *testing.T) {
	s := newSite(t)
	s.startNodeWithoutRelay()
	s.stepAllRuns(numbers(1, 20)...)
	backlog := s.metric(pendingRecords)

	// The broker acknowledges the first 30 records. The next ones are still in flight, and never arrive.
	s.loseEventsAfter(30)
	kill := s.startRelayProcess()
	testkit.Eventually(t, "the relay is in mid-batch", func() bool {
		return s.lostEvents() > 0 && s.metric(pendingRecords) <= backlog-30
	})

	// The relay is killed while the runs take steps, and they continue without it.
	var killing sync.WaitGroup
	killing.Go(kill)
	s.stepAllRuns(numbers(21, 30)...)
	killing.Wait()
	s.stepAllRuns(numbers(31, 40)...)
	attempts := s.metric("postrider_steps_total")
	equal(t, "every attempt has succeeded", s.metric("postrider_steps_total", "ok") >= attempts, true)

	// The next relay continues after the last acknowledged record.
	s.stopLosingEvents()
	s.startRelayProcess()
	s.awaitShipped()

	for _, r := range allRuns {
		expect(t, "the state", s.state(r), numbers(1, 40)...)
		expect(t, "the broker's events", withoutDuplicates(s.published(r)), numbers(1, 40)...)
		expect(t, "the fold's history", s.folded(r), numbers(1, 40)...)
	}
}

// 6. After a rewind, only the live branch is exported, with the part of its parent that it keeps.
func TestOnlyTheLiveBranchShipsAfterARewind(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startNodeOffline()
	s.step(door, "kept")
	s.step(door, "wrong")
	s.step(door, "worse")

	rewound, err := admin.Rewind(t.Context(), s.node.Store(), door.tenant, door.name, 1, "a mistake")
	testkit.Must(t, err)
	equal(t, "unshipped records of the abandoned steps", rewound.Withheld, 2)
	s.step(door, "right")

	s.link.Refuse(false)
	s.awaitShipped()

	expect(t, "the state", s.state(door), "kept", "right")
	expect(t, "the broker's events", s.published(door), "kept", "right")
	expect(t, "the fold's history", s.folded(door), "kept", "right")
}

// 7. The lag is a metric: the number, size and age of the records that wait for the broker.
func TestLagIsAMetric(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.startNodeOffline()

	// The backlog of each tenant grows, and its oldest record stays the same.
	begin := unixSeconds()
	s.stepAllRuns("one")
	end, size := unixSeconds(), s.metric(pendingBytes)
	equal(t, "pending records", s.metric(pendingRecords), 12) // a run's first record announces its start

	s.stepAllRuns("two", "three")
	equal(t, "the pending bytes have grown", 0 < size && size < s.metric(pendingBytes), true)
	for _, tenant := range []string{"north", "south", "west"} {
		since := s.metric(oldestPending, tenant)
		equal(t, "pending records of "+tenant, s.metric(pendingRecords, tenant), 8)
		equal(t, "the oldest record is from the first steps", begin <= since && since <= end, true)
	}

	// Once the broker has everything, the lag is zero.
	s.link.Refuse(false)
	s.awaitShipped()

	expect(t, "the broker's events", s.published(door), "one", "two", "three")
	for _, name := range []string{pendingRecords, pendingBytes, oldestPending} {
		equal(t, name, s.metric(name), 0)
	}
}
