//go:build faults

package e2e

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"postrider/internal/test/testkit"
)

// faultSpread is the period in which all faults are due to begin.
const faultSpread = 30 * time.Second

type faultStage int

const (
	faultDue faultStage = iota
	faultActive
	faultRecovering
	faultOver
)

// scheduledFault is a fault with the timing that the seed has chosen. It begins later if its parts are in use.
type scheduledFault struct {
	gatewayFault
	due, duration time.Duration

	stage   faultStage
	entered observation // the start of the stage
}

func (f *scheduledFault) String() string {
	return fmt.Sprintf("%+8.3fs for %.3fs: %s", f.due.Seconds(), f.duration.Seconds(), f.name)
}

func scheduleFaults(seed uint64) (schedule []*scheduledFault) {
	random := rand.New(rand.NewPCG(seed, 0))
	upTo := func(d time.Duration) time.Duration { return time.Duration(random.Float64() * float64(d)) }

	for _, f := range gatewayFaults {
		for range 1 + f.repeats {
			schedule = append(schedule,
				&scheduledFault{gatewayFault: f, due: upTo(faultSpread), duration: f.lasts + upTo(f.lasts)})
		}
	}

	slices.SortFunc(schedule, func(a, b *scheduledFault) int { return cmp.Compare(a.due, b.due) })
	return schedule
}

// injectFaults runs the scenario until every fault is over.
func (s *scenario) injectFaults() {
	s.schedule = scheduleFaults(s.seed)
	unfinished := func(f *scheduledFault) bool { return f.stage != faultOver }

	for start := time.Now(); slices.ContainsFunc(s.schedule, unfinished); s.tick() {
		for _, f := range s.schedule {
			if time.Since(start) >= f.due {
				s.advance(f)
			}
		}
	}
}

func (s *scenario) advance(f *scheduledFault) {
	switch {
	case f.stage == faultDue && !s.inUse(f.parts):
		s.enter(f, faultActive, "begin")
		f.begin(s)

	case f.stage == faultActive && s.log.now() >= f.entered.at+f.duration && s.reached(f, f.noticed):
		if f.end != nil {
			f.end(s)
		}
		s.enter(f, faultRecovering, "end")

	case f.stage == faultRecovering && s.reached(f, f.recovered):
		f.stage = faultOver
	}
}

func (s *scenario) enter(f *scheduledFault, stage faultStage, verb string) {
	position := s.log.add(faultSource, fmt.Sprintf("%-5s %q", verb, f.name), 0)
	f.stage, f.entered = stage, s.log.all()[position]
}

func (s *scenario) inUse(parts []string) bool {
	return slices.ContainsFunc(s.schedule, func(f *scheduledFault) bool {
		shared := slices.ContainsFunc(parts, func(part string) bool { return slices.Contains(f.parts, part) })
		return shared && (f.stage == faultActive || f.stage == faultRecovering)
	})
}

// reached reports whether the condition holds in the fault's stage, and ends the test if that takes too long. The time
// counts from the last begin or end of any fault: on a slow machine, the other faults keep the node down for minutes.
func (s *scenario) reached(f *scheduledFault, condition func(*evidence) error) bool {
	if condition == nil {
		return true
	}

	e := s.evidence()
	e.recent = e.all[f.entered.position:]
	err := condition(e)
	if err != nil && e.now > e.recent.from(faultSource).last().at+f.duration+testkit.Timeout {
		s.t.Fatalf("timed out after %s: %v\n%s", f.entered.action, err, e.excerpt(append([]string{"status"}, f.parts...)))
	}
	return err == nil
}
