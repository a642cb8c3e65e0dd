//go:build faults && models

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func forEachAlarmSet(t *testing.T, test func(*testing.T, []alarm)) {
	t.Run("tuning", func(t *testing.T) { test(t, tuningAlarms) })
	t.Run("held-out", func(t *testing.T) { test(t, heldOutAlarms) })
}

// score counts alarms by the pumps that were stopped. Stopping the wrong pump can be both a missed and a false stop.
type score struct{ alarms, right, missedStops, falseStops int }

func (s *score) add(a alarm, stopped []string) {
	missed := a.stop != "" && !slices.Contains(stopped, a.stop)
	wrong := slices.ContainsFunc(stopped, func(pump string) bool { return pump != a.stop })

	s.alarms++
	s.right += count(!missed && !wrong)
	s.missedStops += count(missed)
	s.falseStops += count(wrong)
}

func (s score) String() string {
	return fmt.Sprintf("%d of %d right, %d missed stops, %d false stops", s.right, s.alarms, s.missedStops, s.falseStops)
}

// commonestAnswer returns the best score of giving one alarm's right answer to all of them.
func commonestAnswer(alarms []alarm) (best score) {
	for _, candidate := range alarms {
		var s score
		for _, a := range alarms {
			s.add(a, strings.Fields(candidate.stop))
		}
		if s.right > best.right {
			best = s
		}
	}
	return best
}
