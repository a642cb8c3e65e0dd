//go:build faults && linux

package e2e

import "testing"

// The service and its fold lose power, as in TestPowerCutsLoseNothing. POSTRIDER_TEST_CUTS sets the number of cuts, and
// POSTRIDER_TEST_SEED their schedule.
func TestServiceAgreesAfterPowerCuts(t *testing.T) {
	t.Parallel()
	cuts, seed := envNumber(t, "POSTRIDER_TEST_CUTS", 6), envNumber(t, "POSTRIDER_TEST_SEED", 1)
	t.Logf("POSTRIDER_TEST_SEED=%d POSTRIDER_TEST_CUTS=%d", seed, cuts)

	disk := newLoopDisk(t)
	s := startShop(t, disk.dir, seed)
	s.survive(cuts, func() { disk.cutPower(s.service, s.fold) })
}
