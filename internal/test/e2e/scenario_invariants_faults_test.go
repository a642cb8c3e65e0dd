//go:build faults

package e2e

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

// scenarioPhase says when an invariant must hold.
type scenarioPhase int

const (
	always      scenarioPhase = iota // at every tick
	afterFaults                      // eventually, while the sensors still report; also before the first fault
	atRest                           // eventually, once the sensors are silent
)

type gatewayInvariant struct {
	phase   scenarioPhase
	name    string
	check   func(*evidence) error
	sources []string // whose observations explain a violation
}

var gatewayInvariants = []gatewayInvariant{
	{always, "no at-most-once action is attempted twice", nothingHappensTwice, []string{"valve", "sluice", "notifier"}},
	{always, "no open follows its close", noLateOpen, []string{"valve"}},
	{always, "no workflow acts after its stop", noFillingActsLate, []string{"sluice", operatorSource}},
	{always, "no fault ends a waiting workflow", longFillingsWait, []string{"sluice", operatorSource}},
	{always, "no call passes its approval", noGuardIsSent, []string{"notifier"}},
	{always, "the meter gets one call at a time", meterCallsTakeTurns, []string{"meter"}},
	{always, "the meter gets no burst", noBurstOfPolls, []string{"meter"}},

	{afterFaults, "the lawn is watered", lawnIsWatered, []string{"lawn.dry", "sprinkler"}},
	{afterFaults, "the orchard is watered", orchardIsWatered, []string{"orchard.dry", "valve"}},
	{afterFaults, "the drip valve opens", dripGets("open"), []string{"lawn.dry", "drip"}},
	{afterFaults, "the pond is filled", pondIsFilled, []string{"pond.low", "sluice"}},
	{afterFaults, "the meter is polled", meterIsPolled, []string{"meter"}},
	{afterFaults, "a new leak is reported", leakIsReported, []string{"cellar.leak", "notifier"}},
	{afterFaults, "an entry sounds the siren", sirenSounds, []string{"door.opened", "door.code", "siren"}},
	{afterFaults, "an alarm passes a call that awaits approval", intruderIsReported, []string{"siren", "notifier"}},
	{afterFaults, "the display follows the tank", displayUpdates, []string{"tank.level", "display"}},

	{atRest, "every valve closes", valvesAreClosed, []string{"sprinkler", "valve", "drip"}},
	{atRest, "every workflow closes the sluice", sluiceIsClosed, []string{"sluice", operatorSource}},
	{atRest, "each workflow ends once", fillingsEndOnce, []string{"sluice", operatorSource}},
	{atRest, "the last level wins", lastLevelWins, []string{"tank.level", "display"}},
	{atRest, "a new device finds its configuration", configurationIsRetained, []string{"status", "discovery"}},
	{atRest, "the fold has no gap or conflict", func(e *evidence) error { return e.verifyFold() }, nil},
	{atRest, "the fold has exactly the sensors' reports", foldHasReports, nil},
	{atRest, "the fold has exactly the devices' commands", foldHasCommands, []string{"sprinkler", "siren"}},
	{atRest, "each watering and alarm ends once", everythingEndsOnce, []string{"sprinkler", "valve", "siren"}},
	{atRest, "the fold agrees with the services", foldHasCalls, []string{"valve", "meter", "notifier"}},
	{atRest, "each leak has one true result", leakResultsAreTrue, []string{"cellar.leak", "notifier"}},
}

func invariantNamed(t *testing.T, name string) gatewayInvariant {
	i := slices.IndexFunc(gatewayInvariants, func(v gatewayInvariant) bool { return v.name == name })
	if i < 0 {
		t.Fatalf("there is no invariant %q", name)
	}
	return gatewayInvariants[i]
}

// check returns the violations of a phase's invariants, with the observations that explain them.
func (s *scenario) check(phase scenarioPhase) (violations error) {
	e := s.evidence()
	for _, v := range gatewayInvariants {
		if v.phase != phase {
			continue
		}
		if err := v.check(e); err != nil {
			excerpt := e.excerpt(append([]string{nodeSource, brokerSource}, v.sources...))
			violations = errors.Join(violations, fmt.Errorf("%q is violated: %w\n%s", v.name, err, excerpt))
		}
	}
	return violations
}

func nothingHappensTwice(e *evidence) error {
	for _, attempts := range []observations{
		e.all.of("valve", "prime"),
		e.all.of("valve", "open"),
		e.all.of("sluice", sluiceOpenings...),
		e.all.of("sluice", "open"),
		e.all.of("sluice", "rinse"),
		e.all.of("notifier", "leak", "dropped leak", "busy leak"),
		e.all.of("notifier", "intruder", "dropped intruder", "busy intruder"),
	} {
		if twice := repeated(attempts.numbers()); len(twice) > 0 {
			return fmt.Errorf("the %s got %v twice", attempts[0].source, twice)
		}
	}
	return nil
}

func noLateOpen(e *evidence) error {
	closed := 0
	for _, o := range e.all.of("valve", "open", "close", "dropped close") {
		if o.action != "open" {
			closed = max(closed, o.number)
		} else if o.number <= closed {
			return fmt.Errorf("open %d follows close %d", o.number, closed)
		}
	}
	return nil
}

func noGuardIsSent(e *evidence) error {
	sent := e.all.of("notifier", "guard").numbers()
	return errorUnless(len(sent) == 0, "a guard was sent for %v", sent)
}

var meterRegisters = []string{"volume", "pressure"}

// A call selects a register, and then fetches with the answer. No other request may come between the two.
func meterCallsTakeTurns(e *evidence) error {
	var previous observation
	for _, o := range e.all.from("meter") {
		if o.action == "fetch" && o.number != previous.position {
			return fmt.Errorf("a call that began at %s was still running at %s", e.all[o.number].at, previous.at)
		}
		previous = o
	}
	return nil
}

// In no period may the meter get more polls than were due in it, apart from those already under way: a late tick, a pending
// tick, a call that has not expired and a call in flight. A slow machine cannot add to these.
func noBurstOfPolls(e *evidence) error {
	const underWay = 4

	for _, register := range meterRegisters {
		var due time.Duration // of the next poll, at the schedule's rate
		for _, o := range e.all.of("meter", register).distinct() {
			if due-o.at > underWay*scenarioPoll {
				return fmt.Errorf("poll %d of %s is %s ahead of the schedule's rate", o.number, register, due-o.at)
			}
			due = max(due, o.at) + scenarioPoll
		}
	}
	return nil
}

var (
	lawnIsWatered      = reacts("lawn.dry", "sprinkler", "open")
	orchardIsWatered   = reacts("orchard.dry", "valve", "open")
	pondIsFilled       = reacts("pond.low", "sluice", "rinse")
	leakIsReported     = reacts("cellar.leak", "notifier", "leak")
	sirenSounds        = reacts("door.opened", "siren", "sound")
	intruderIsReported = reacts("door.opened", "notifier", "intruder")
	displayUpdates     = reacts("tank.level", "display", "show")
)

// reacts requires that a recent report of the sensor has caused the action.
func reacts(sensor, device, action string) func(*evidence) error {
	return func(e *evidence) error {
		reports := e.recent.from(sensor).numbers()
		return errorUnless(slices.ContainsFunc(reports, e.recent.of(device, action).has),
			"the %s got no %q for any of %d reports of %s", device, action, len(reports), sensor)
	}
}

func dripGets(action string) func(*evidence) error {
	return func(e *evidence) error {
		return errorUnless(len(e.recent.of("drip", action)) > 0, "the drip valve has no %q", action)
	}
}

func meterIsPolled(e *evidence) error {
	fetches := e.recent.of("meter", "fetch")
	for _, register := range meterRegisters {
		read := e.recent.of("meter", register).where(func(o observation) bool { return fetches.has(o.position) })
		if n := len(read.distinct()); n < 2 {
			return fmt.Errorf("%s was read %d times", register, n)
		}
	}
	return nil
}

func valvesAreClosed(e *evidence) error {
	for _, valve := range []string{"valve", "sprinkler", "drip"} {
		if last := e.all.of(valve, "open", "close").last(); last.action != "close" {
			return fmt.Errorf("the %s has been open since %s", valve, last.at)
		}
	}
	return nil
}

func lastLevelWins(e *evidence) error {
	sent, shown := e.all.from("tank.level").last().number, e.all.from("display").last().number
	return errorUnless(shown == sent, "the display shows %d, want %d", shown, sent)
}

func devicesAreConfigured(e *evidence) error { return checkConfiguration(e.shown) }

func configurationIsRetained(e *evidence) error {
	retained := e.retained()
	if got, want := retained["sprinkler"], e.shown["sprinkler"]; got != want {
		return fmt.Errorf("sprinkler has %q, want %q", got, want)
	}
	return checkConfiguration(retained)
}

func checkConfiguration(messages map[string]string) (err error) {
	want := map[string]string{"status": "online", "discovery": "tank"}
	for heater, celsius := range heaterSettings {
		want[heater] = fmt.Sprint("heat ", celsius)
	}

	for device, message := range want {
		if got := messages[device]; got != message {
			err = errors.Join(err, fmt.Errorf("%s has %q, want %q", device, got, message))
		}
	}
	return err
}

func foldHasReports(e *evidence) error {
	for _, sensor := range gatewaySensors {
		sent, folded := e.all.from(sensor.name), e.folded(sensor.name)
		if extra := without(folded, sent.numbers()); len(extra) > 0 {
			return fmt.Errorf("%s never sent %v", sensor.name, extra)
		}
		if sensor.plain == "" && (len(repeated(folded)) > 0 || !slices.IsSorted(folded)) {
			return fmt.Errorf("reports of %s are repeated or out of order: %v", sensor.name, folded)
		}
		if sensor.latest {
			continue
		}

		delivered := sent.where(func(o observation) bool { return slices.Contains(folded, o.number) })
		if err := e.checkLosses(sent.numbers(), delivered); err != nil {
			return fmt.Errorf("%s: %w", sensor.name, err)
		}
	}
	return nil
}

func foldHasCommands(e *evidence) error {
	for _, c := range []struct{ event, device, action string }{
		{"lawn.opened", "sprinkler", "open"},
		{"lawn.closed", "sprinkler", "close"},
		{"alarm.sounded", "siren", "sound"},
	} {
		// The sprinkler's state before the first watering has no number and no event.
		received := e.all.of(c.device, c.action).where(func(o observation) bool { return o.number != 0 })
		if extra := without(received.numbers(), e.folded(c.event)); len(extra) > 0 {
			return fmt.Errorf("the fold lacks %s for %v", c.event, extra)
		}
		if err := e.checkLosses(e.folded(c.event), received); err != nil {
			return fmt.Errorf("%s at the %s: %w", c.action, c.device, err)
		}
	}

	extra := without(e.all.from("display").numbers(), e.folded("tank.level"))
	return errorUnless(len(extra) == 0, "the fold lacks tank.level for %v", extra)
}

func everythingEndsOnce(e *evidence) error {
	for start, ends := range map[string][]string{
		"lawn.opened":    {"lawn.closed"},
		"orchard.opened": {"orchard.closed"},
		"alarm.started":  {"alarm.disarmed", "alarm.sounded"},
	} {
		if started, ended := e.folded(start), e.folded(ends...); !slices.Equal(started, ended) {
			return fmt.Errorf("the fold has %s for %v, but %v for %v", start, started, ends, ended)
		}
	}
	return nil
}

func foldHasCalls(e *evidence) error {
	closed := e.all.of("valve", "close").distinct().numbers()
	if folded := e.folded("orchard.closed"); !slices.Equal(folded, closed) {
		return fmt.Errorf("the valve closed for %v, but the fold has %v", closed, folded)
	}

	for event, calls := range map[string]observations{
		"orchard.opened": e.all.of("valve", "open"),
		"alarm.sounded":  e.all.of("notifier", "intruder"),
		"cellar.leak":    e.all.of("notifier", "leak"),
	} {
		if extra := without(calls.numbers(), e.folded(event)); len(extra) > 0 {
			return fmt.Errorf("the fold lacks %s for %v", event, extra)
		}
	}

	// Polling never rests, and a kill may lose a reading, so the fold need not have every answer.
	var answers []int
	for _, o := range e.all.of("meter", "fetch") {
		answers = append(answers, o.position)
	}
	readings := e.folded("meter.read")
	if wrong := append(without(readings, answers), repeated(readings)...); len(wrong) > 0 {
		return fmt.Errorf("the readings %v are repeated or not the meter's", wrong)
	}
	return errorUnless(slices.ContainsFunc(readings, func(n int) bool { return n > e.recent[0].position }),
		"the fold has no reading from after the faults")
}

// The cellar's calls are ordered, so its results are in the order of the leaks.
func leakResultsAreTrue(e *evidence) error {
	var statuses []string
	for _, event := range e.events() {
		if event.Type == "cellar.notified" {
			statuses = append(statuses, event.Subject)
		}
	}
	leaks := e.folded("cellar.leak")
	if len(statuses) != len(leaks) {
		return fmt.Errorf("%d leaks have %d results", len(leaks), len(statuses))
	}

	for i, leak := range leaks {
		allowed := []string{"uncertain"} // a kill can lose any answer
		switch {
		case e.all.of("notifier", "busy leak").has(leak):
			allowed = append(allowed, "error")
		case e.all.of("notifier", "leak").has(leak) && !e.all.of("notifier", "unanswered leak").has(leak):
			allowed = append(allowed, "ok")
		}
		if !slices.Contains(allowed, statuses[i]) {
			return fmt.Errorf("the result for leak %d is %q, want one of %q", leak, statuses[i], allowed)
		}
	}
	return nil
}
