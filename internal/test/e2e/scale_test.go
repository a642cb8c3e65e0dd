//go:build faults && fleet

package e2e

import (
	"testing"
	"time"
)

// The fleets run one after the other, because each needs most of two cores.
//
// After a steady minute, some nodes go down for 30 seconds. Up to here, no health check or log may report a problem.
// Then the broker is killed, and returns after 5 seconds without its state. A proxy also drops events, including the
// last ones of a run. The fleet has recovered when PostgreSQL has exactly the expected events, and the fold and all
// real nodes are ok.
func TestLargeFleetRecovers(t *testing.T) {
	const period = 30 * time.Second
	scaled := func(t *testing.T, nodes int) int {
		return nodes * int(envNumber(t, "POSTRIDER_TEST_PERCENT", 100)) / 100
	}

	t.Run("real", func(t *testing.T) {
		runScaleTest(t, scaleSize{
			real: scaled(t, 500), hosts: 10, busyMachine: true, period: period, joining: 4 * period, share: 20,
		})
	})
	t.Run("simulated", func(t *testing.T) {
		runScaleTest(t, scaleSize{
			real: 20, simulated: scaled(t, 10_000), hosts: 2, slowLink: true, period: period, joining: period, share: 10,
		})
	})
}
