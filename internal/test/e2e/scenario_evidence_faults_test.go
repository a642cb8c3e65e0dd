//go:build faults

package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// evidence is all that an invariant may consult. It gives no access to the node.
type evidence struct {
	now    time.Duration
	all    observations
	recent observations      // since the faults stopped; for a fault's own conditions, since it began or ended
	shown  map[string]string // the last message at each MQTT device

	retained   func() map[string]string
	events     func() []foldedEvent
	verifyFold func() error
}

// foldedEvent is an event at the fold. The app's events have a number as their data.
type foldedEvent struct {
	Type, Subject string
	LSN           int
	Data          json.RawMessage
}

func (s *scenario) evidence() *evidence {
	e := &evidence{now: s.log.now(), all: s.log.all(), shown: s.devices.shown, retained: s.devices.retained}
	e.recent = e.all[s.calm:]

	var events []foldedEvent
	e.events = func() []foldedEvent {
		if events == nil {
			s.fold.decode(&events, "fold", "events")
			slices.SortStableFunc(events, func(a, b foldedEvent) int { return cmp.Compare(a.LSN, b.LSN) })
			e.all = s.log.all() // polling continues, and the log must not be older than the events
		}
		return events
	}
	e.verifyFold = func() error {
		_, err := s.fold.try("fold", "verify")
		return err
	}
	return e
}

// folded returns the numbers in the fold's events of these types. Those of one run are in order.
func (e *evidence) folded(types ...string) (numbers []int) {
	for _, event := range e.events() {
		if slices.Contains(types, event.Type) {
			number, _ := strconv.Atoi(string(event.Data)) // 0 matches no report
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// checkLosses requires that each number was delivered, apart from an unbroken series at each moment when the device broker
// lost its state. The observations of the delivered numbers show when a series began and ended.
func (e *evidence) checkLosses(numbers []int, delivered observations) error {
	positions := map[int]int{}
	for _, o := range delivered.distinct() {
		positions[o.number] = o.position
	}

	var missing []int
	previous := 0
	for _, number := range numbers {
		position, ok := positions[number]
		switch {
		case !ok:
			missing = append(missing, number)
			continue
		case position < previous:
			return fmt.Errorf("out of order: %s", e.all[position])
		case len(missing) > 0 && len(e.all[previous:position].from(brokerSource)) == 0:
			return fmt.Errorf("%v are missing before %s", missing, e.all[position])
		}
		missing, previous = nil, position
	}

	return errorUnless(len(missing) == 0 || len(e.all[previous:].from(brokerSource)) > 0,
		"%v are missing at the end", missing)
}

// excerpt returns the last observations of each source, in their common order.
func (e *evidence) excerpt(sources []string) (list observations) {
	for _, source := range sources {
		list = append(list, e.all.from(source).tail(25)...)
	}

	slices.SortFunc(list, func(a, b observation) int { return cmp.Compare(a.position, b.position) })
	return list
}

func errorUnless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func allOf(checks ...func(*evidence) error) func(*evidence) error {
	return func(e *evidence) (err error) {
		for _, check := range checks {
			err = errors.Join(err, check(e))
		}
		return err
	}
}

// without returns the numbers that are not among others.
func without(numbers, others []int) []int {
	return slices.DeleteFunc(slices.Clone(numbers), func(n int) bool { return slices.Contains(others, n) })
}

// repeated returns the numbers that occur more than once.
func repeated(numbers []int) (repeats []int) {
	count := map[int]int{}
	for _, n := range numbers {
		if count[n]++; count[n] == 2 {
			repeats = append(repeats, n)
		}
	}
	return repeats
}
