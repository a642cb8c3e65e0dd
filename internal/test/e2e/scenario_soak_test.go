//go:build faults && fleet

package e2e

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

const (
	soakDiskMiB = 16
	soakBudget  = 6 << 20

	soakStations   = 20
	soakReportSize = 2 << 10
	soakSummary    = 20 // reports of a station per event, as in pumphouse.py
)

// The gateway scenario runs on a small file system, with --max-disk as its only retention. In each of ten laps, weather
// stations send as many bytes as the file system has. The scenario's faults follow, while the budget is used up.
//
// The stations wait for a node that falls behind, because pending inputs are never deleted.
func TestGatewaySoak(t *testing.T) {
	s := &soak{totals: map[string][]int{}, scenario: startScenario(t, scenarioOptions{
		seed: envNumber(t, "POSTRIDER_TEST_SEED", 1), unattended: true, toolTimeout: scenarioToolTimeout,
		dataDir:   tmpfs(t, soakDiskMiB),
		retention: []string{"--max-disk", fmt.Sprint(soakBudget), "--dedup-window", "3m"},
	})}
	s.startLongFillings()

	s.lap()
	early := s.lap()

	s.uplink.Refuse(true)
	s.uplink.Cut()
	for range 4 {
		s.lap()
	}
	if s.foldHasTotals() == nil {
		t.Fatal("the fold is up to date although the uplink is down")
	}

	s.uplink.Refuse(false)
	for range 3 {
		s.lap()
	}
	late := s.lap()

	if late.node > 1.25*early.node || late.app > 1.25*early.app {
		t.Errorf("memory has grown from %+v to %+v MiB", early, late)
	}
	s.await("the fold has every total", s.foldHasTotals)
	s.await("every odd report is kept or counted", func() error {
		n := s.deadLetters()
		return errorUnless(n == s.oddReports, "%d dead letters for %d odd reports", n, s.oddReports)
	})

	s.injectFaults()
	s.comeToRest()
	if err := errors.Join(s.foldHasTotals(), s.checkSize()); err != nil {
		t.Error(err)
	}
	if s.node.log.Count("not accepting inputs") > 0 {
		t.Error("the node has logged that it refuses inputs")
	}
}

// soak adds weather stations to a scenario. One more station is broken, and sends only odd reports.
type soak struct {
	*scenario
	rounds, oddReports int
	sums               [soakStations]int
	totals             map[string][]int // the events that each station's reports must cause
	summaries          int              // their number
	largest            int64            // size of the database and its WAL in this lap
}

// soakMemory is anonymous resident memory in MiB.
type soakMemory struct{ node, app float64 }

// lap returns the median memory.
func (s *soak) lap() soakMemory {
	var node, app []float64
	s.largest = 0

	for sent := 0; sent < soakDiskMiB<<20; {
		s.awaitStations()
		sent += s.sendRound() + s.sendRound()
		s.tick()

		if err := s.checkSize(); err != nil {
			s.t.Fatal(err)
		}
		if s.rounds%20 == 0 {
			s.awaitBrokenStation()
			if s.metric("postrider_inputs_refused") != 0 {
				s.t.Fatal("the node refuses inputs")
			}
			node, app = append(node, anonymousMiB(s.node.proc.Process.Pid)), append(app, anonymousMiB(s.appProcesses()...))
		}
	}

	slices.Sort(node)
	slices.Sort(app)
	m := soakMemory{node: node[len(node)/2], app: app[len(app)/2]}
	s.t.Logf("%4.0f s: %d reports, files up to %.2f MiB, node %.1f MiB, app %.1f MiB",
		s.log.now().Seconds(), s.rounds*soakStations+s.oddReports, float64(s.largest)/(1<<20), m.node, m.app)
	return m
}

// sendRound sends a report of each station, and two of the broken one. It returns their bytes.
func (s *soak) sendRound() (bytes int) {
	send := func(station, fields string) {
		payload := fmt.Sprintf(`{%s,"samples":%q}`, fields, strings.Repeat("x", soakReportSize-len(fields)-15))
		s.devices.publish("weather/"+station, payload)
		bytes += len(payload)
	}

	s.rounds++
	for i := range soakStations {
		station, rain := fmt.Sprint("station-", i), 1+s.devices.random.IntN(1000)
		send(station, fmt.Sprintf(`"number":%d,"rain":%d`, s.rounds+i, rain))

		if s.sums[i] += rain; (s.rounds+i)%soakSummary == 0 {
			s.totals[station] = append(s.totals[station], s.sums[i])
			s.summaries++
		}
	}

	for _, format := range []string{`"number":%d`, `"number":1,"rain":"error %d"`} {
		s.oddReports++
		send("broken", fmt.Sprintf(format, s.rounds))
	}
	return bytes
}

// awaitStations keeps the stations from outrunning a slow machine, because pending inputs are never deleted.
func (s *soak) awaitStations() {
	testkit.Eventually(s.t, "the node keeps up with the stations", func() bool {
		s.devices.receive(time.Millisecond)
		return len(s.log.all().from("gauge")) >= s.summaries-2
	})
}

func (s *soak) awaitBrokenStation() {
	testkit.Eventually(s.t, "the node keeps up with the broken station", func() bool {
		s.devices.receive(20 * time.Millisecond)
		return s.deadLetters() >= s.oddReports-20
	})
}

func (s *soak) checkSize() error {
	var sizes [2]int64
	for i, suffix := range []string{"", "-wal"} {
		file, err := os.Stat(s.node.db + suffix)
		if err != nil {
			return err
		}
		sizes[i] = file.Size()
	}

	s.largest = max(s.largest, sizes[0]+sizes[1])
	return errorUnless(s.largest <= soakBudget, "the database and its WAL have %v bytes, over %d", sizes, soakBudget)
}

// A total covers all earlier reports of its station, so it is wrong if one was lost or counted twice.
func (s *soak) foldHasTotals() error {
	e := s.evidence()
	for station, want := range s.totals {
		if got := e.folded("rain.weather-" + station); !slices.Equal(got, want) {
			return fmt.Errorf("%s has %d totals, want %d; %v are missing", station, len(got), len(want), without(want, got))
		}
	}
	return nil
}

// deadLetters includes the deleted ones.
func (s *soak) deadLetters() int {
	return int(s.metric("postrider_dead_letters_deleted_total") + s.metric("postrider_inbox_dead"))
}

func (s *soak) metric(name string) (value float64) {
	_, body, err := testkit.Fetch(s.t.Context(), "http://"+s.node.http+"/metrics")
	if err == nil {
		_, rest, _ := strings.Cut(string(body), "\n"+name+" ")
		_, err = fmt.Sscan(rest, &value)
	}
	if err != nil {
		s.t.Fatalf("read %s: %v", name, err)
	}
	return value
}

func anonymousMiB(pids ...int) (sum float64) {
	for _, pid := range pids {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // the process may have exited
		_, rest, _ := strings.Cut(string(status), "RssAnon:")

		var kib float64
		fmt.Sscan(rest, &kib)
		sum += kib / 1024
	}
	return sum
}
