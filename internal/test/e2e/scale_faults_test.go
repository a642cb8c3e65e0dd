//go:build faults

package e2e

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// These are the fleets of make test-scale, small and at a higher rate.
func TestSmallFleetRecovers(t *testing.T) {
	t.Parallel()
	small := scaleSize{hosts: 2, period: 2 * time.Second, joining: 2 * time.Second, share: 4, busyMachine: true}

	t.Run("real", func(t *testing.T) {
		t.Parallel()
		size := small
		size.real = 8
		runScaleTest(t, size)
	})

	t.Run("simulated", func(t *testing.T) {
		t.Parallel()
		size := small
		size.real, size.simulated, size.slowLink = 2, 100, true
		runScaleTest(t, size)
	})
}

const tableHeader = `                           kB/min of a node  fold's msg/min/node  fold's CPU and memory
phase             seconds  received    sent   received     sent      s/min  peak MiB  warnings
`

// scaleTest takes a fleet through healthy phases and faults, and collects its figures.
type scaleTest struct {
	*scaleFleet
	table strings.Builder
}

func runScaleTest(t *testing.T, size scaleSize) {
	s := &scaleTest{scaleFleet: startScaleFleet(t, size)}
	fmt.Fprintf(&s.table, "%d real and %d simulated nodes, an input every %s\n", s.real, s.simulated, s.period)
	s.table.WriteString(tableHeader)
	defer func() {
		t.Log(&s.table)
		if t.Failed() {
			t.Logf("warnings since the last phase:\n%s\nlog of the fold:\n%.8000s", summarize(s.takeProblems()), &s.foldLog)
		}
	}()

	s.healthyPhase("joining", func() {
		s.round(s.joining, ordinaryTurn)
		s.awaitJoined(func() { s.round(s.period, ordinaryTurn) })
	})
	s.healthyPhase("steady", func() {
		s.round(s.period, ordinaryTurn)
		s.round(s.period, ordinaryTurn)
	})
	s.healthyPhase("churn", s.churn)

	var recovery, repair time.Duration
	s.faultyPhase("broker restart", func() { recovery = s.restartBroker() })
	s.faultyPhase("last events lost", func() { repair = s.loseLastEvents() })

	s.checkEvents()
	output(t, binary(t), "fold", "verify", "--db", s.foldDB, "--postgres", s.sink.URL)
	for _, m := range s.meters {
		if topic := m.foreign.Load(); topic != nil {
			t.Errorf("%s received a message on %s", m.node, *topic)
		}
	}

	fmt.Fprintf(&s.table, "%d events, of which the link lost %d\n", len(s.expectedEvents()), s.checkLosses(s.rounds))
	fmt.Fprintf(&s.table, "%d local timeouts were not counted as warnings\n", s.timeouts)
	fmt.Fprintf(&s.table, "complete and healthy %.0f s after the broker's return, and %.0f s after the last input",
		recovery.Seconds(), repair.Seconds())
}

// phase adds a row to the table, and returns the signs of bad health since the previous phase.
func (s *scaleTest) phase(name string, run func()) (problems []string) {
	start := s.usage()
	run()

	u, problems := s.usage().perMinuteSince(start), s.takeProblems()
	fmt.Fprintf(&s.table, "%-16s %8.0f %9.1f %7.1f %10.1f %8.1f %10.1f %9d %9d\n",
		name, 60*u.minutes, u.received, u.sent, u.toFold, u.fromFold, u.foldCPU, peakMemory(s.t, s.fold), len(problems))
	return problems
}

func (s *scaleTest) healthyPhase(name string, run func()) {
	if problems := s.phase(name, run); len(problems) > 0 {
		s.t.Errorf("false alarms in phase %s:\n%s", name, summarize(problems))
	}
}

func (s *scaleTest) faultyPhase(name string, run func()) {
	if problems := s.phase(name, run); len(problems) > 0 {
		s.t.Logf("warnings in phase %s:\n%s", name, summarize(problems))
	}
}

// churn stops or kills a share of the nodes, and kills a host. All return in the next round.
func (s *scaleTest) churn() {
	s.round(s.period, func(n *scaleNode) turn {
		return turn{stop: n.number%s.share == 0, kill: n.number%(2*s.share) == 0}
	})
	s.killHost()
	s.round(s.period, ordinaryTurn)
}

// restartBroker kills the broker near the end of a round that loses events, and starts it when that round ends. It returns
// the time from then until everything is healthy and PostgreSQL has that round's events. The inputs continue meanwhile.
func (s *scaleTest) restartBroker() time.Duration {
	var turns atomic.Int64
	lossyRound := s.startRound(s.period, func(n *scaleNode) turn {
		turns.Add(1)
		return turn{lose: n.number%s.share == 0}
	})
	testkit.Eventually(s.t, "most nodes have had their turn", func() bool { return int(turns.Load()) >= len(s.nodes)*5/6 })
	s.broker.stop(syscall.SIGKILL)
	lossyRound()

	events, round := len(s.expectedEvents()), s.rounds
	s.startBroker()
	returned := time.Now()

	nextRound := s.startRound(s.period, ordinaryTurn)
	s.awaitEvents(events, round)
	s.awaitHealth()
	took := time.Since(returned)

	nextRound()
	s.awaitAllEvents()
	return took
}

// loseLastEvents loses events that no later event reveals: the last one of a run, and all of a new run. A simulated node may
// also be killed before it has announced them, so that only a poll reveals them. It returns the time of the repair.
func (s *scaleTest) loseLastEvents() time.Duration {
	s.round(s.period/6, func(n *scaleNode) turn {
		switch n.number % s.share {
		case 0:
			return turn{lose: true}
		case 1:
			return turn{lose: true, newRun: true}
		case 2:
			return turn{lose: true, stop: true, kill: true, restart: true}
		default:
			return turn{skip: true}
		}
	})

	lastInput := time.Now()
	s.awaitAllEvents()
	s.awaitHealth()
	return time.Since(lastInput)
}
