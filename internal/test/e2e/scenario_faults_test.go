//go:build faults

package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// The gateway scenario runs testdata/gateway/pumphouse.py through every entry of gatewayFaults, and checks
// gatewayInvariants. No operator repairs anything, and no invariant reads the node's database. POSTRIDER_TEST_SEED is the
// first seed, and POSTRIDER_TEST_SEEDS the number of seeds.
func TestGatewayScenario(t *testing.T) {
	t.Parallel()
	first := envNumber(t, "POSTRIDER_TEST_SEED", 1)

	for i := range envNumber(t, "POSTRIDER_TEST_SEEDS", 1) {
		t.Run(fmt.Sprint("seed-", first+i), func(t *testing.T) {
			t.Parallel()
			s := startScenario(t, scenarioOptions{seed: first + i, unattended: true, toolTimeout: scenarioToolTimeout})

			s.startLongFillings()
			s.injectFaults()
			s.comeToRest()
		})
	}
}

// Without the declaration, each of these faults stops a run permanently, and the invariants notice.
func TestGatewayScenarioFailsWithoutUnattended(t *testing.T) {
	t.Parallel()
	cases := []struct{ fault, run, invariant string }{
		{"devices send odd payloads", "lawn", "the lawn is watered"},
		{"the valve opens without an answer", "orchard", "every valve closes"},
		{"the meter is away", "volume", "the meter is polled"},
		{"the notifier drops connections", "cellar", "a new leak is reported"},
	}
	s := startScenario(t, scenarioOptions{seed: 1, toolTimeout: testkit.Timeout})

	for _, c := range cases {
		faultNamed(t, c.fault).begin(s)
	}
	// Only an operator could end these waits, so the test needs no timeout to show that nothing more happens.
	for _, c := range cases {
		s.await("run "+c.run+" waits for an operator", func() error {
			type wait struct{ Run string }
			var waits []wait
			s.fold.decode(&waits, "fold", "waiting")
			return errorUnless(slices.Contains(waits, wait{c.run}), "the fold lists %v", waits)
		})
	}
	for _, c := range cases {
		faultNamed(t, c.fault).end(s)
	}

	s.startCalm()
	s.await("every sensor has reported, and the other runs still work", func() error {
		e := s.evidence()
		silent := func(sensor gatewaySensor) bool { return len(e.recent.from(sensor.name)) == 0 }
		return errors.Join(errorUnless(!slices.ContainsFunc(gatewaySensors, silent), "a sensor is silent"), sirenSounds(e))
	})

	for _, c := range cases {
		if err := invariantNamed(t, c.invariant).check(s.evidence()); err == nil {
			t.Errorf("%q holds after %q", c.invariant, c.fault)
		} else {
			t.Logf("%q is violated: %v", c.invariant, err)
		}
	}
}

const (
	scenarioTick        = 100 * time.Millisecond
	scenarioPoll        = 500 * time.Millisecond
	scenarioToolTimeout = 3 * time.Second
)

type scenarioOptions struct {
	seed        uint64
	unattended  bool
	toolTimeout time.Duration

	dataDir   string   // of the node; optional
	retention []string // flags; optional
}

// scenario is a gateway and its surroundings:
//
//	devices ── device broker ── node ── uplink ── fleet broker ── fold
//	                             │
//	                            app ── valve, sluice, meter, notifier
//
// Only the four services have goroutines. The test's goroutine does everything else, one tick at a time.
type scenario struct {
	scenarioOptions
	t        *testing.T
	log      *observationLog
	schedule []*scheduledFault
	calm     int // the position in the log from which there are no faults

	app          string // the path of a copy that the test may edit
	longFillings []int  // those that no fault has used yet

	node, fold                *member
	deviceBroker, fleetBroker *persistentBroker
	uplink                    *mqtttest.Proxy
	devices                   *mqttDevices
	valve, sluice             *lineService
	meter, notifier           *lineService
}

// startScenario returns once every part of the app has worked.
func startScenario(t *testing.T, o scenarioOptions) *scenario {
	binary(t) // the build does not count toward the log's times
	s := &scenario{scenarioOptions: o, t: t, log: &observationLog{start: time.Now()}}
	t.Cleanup(s.reportFailure)

	s.deviceBroker, s.fleetBroker = startPersistentBroker(t), startPersistentBroker(t)
	s.uplink = mqtttest.NewProxy(t, s.fleetBroker.addr)
	s.devices = &mqttDevices{t: t, log: s.log, broker: s.deviceBroker.addr, random: rand.New(rand.NewPCG(o.seed, 1))}
	s.devices.connect()
	t.Cleanup(s.devices.disconnect)

	s.valve = startLineService(t, s.log, "valve", 0)
	s.sluice = startLineService(t, s.log, "sluice", 0)
	s.meter = startLineService(t, s.log, "meter", 10*time.Millisecond)
	s.notifier = startLineService(t, s.log, "notifier", 0)

	s.app = filepath.Join(t.TempDir(), "pumphouse.py")
	s.writeApp("wide")
	s.fold = newFleet(t, &contractBroker{url: s.fleetBroker.addr}).fold().start()

	// Calls wait for the node's state at the broker, so the first poll of the meter may expire.
	s.node = s.newNode()
	s.startNode()
	awaitReady(t, s.node.http, "failures")

	s.await("the heaters are set", s.devices.turnDials)
	s.await("the gateway works before any fault", func() error { return s.check(afterFaults) })
	return s
}

func (s *scenario) newNode() *member {
	node := newFleet(s.t, &contractBroker{url: s.uplink.URL()}).member([]string{
		"serve", "--node", "pumphouse", "--app", "python3 " + s.app,
		"--device-broker", s.deviceBroker.addr, "--device-status", "devices/status",
		"--tool-timeout", s.toolTimeout.String(), "--batch", "300ms", "--latest", "tank/level",
		"--agent-procs", "2", // starting more after each kill would take most of the test's CPU time
	})
	if node.args = append(node.args, s.retention...); s.retention == nil {
		node.args = append(node.args, "--keep-steps", "5", "--keep-shipped", "10m") // retention makes a pass at each start
	}
	if s.dataDir != "" {
		node.db = filepath.Join(s.dataDir, "postrider.db")
	}

	node.env = []string{
		"PYTHONPATH=" + filepath.Join(repositoryRoot(s.t), "sdk/python"),
		"UNATTENDED=" + strconv.FormatBool(s.unattended), "POLL=" + fmt.Sprint(scenarioPoll.Seconds()),
		"VALVE=" + s.valve.addr, "SLUICE=" + s.sluice.addr, "METER=" + s.meter.addr, "NOTIFIER=" + s.notifier.addr,
	}
	return node
}

// tick lets the devices send and receive, and ends the test if an invariant that must always hold does not.
func (s *scenario) tick() {
	s.t.Helper()
	s.devices.report()
	s.devices.receive(scenarioTick)

	if err := s.check(always); err != nil {
		s.t.Fatal(err)
	}
}

// await keeps the scenario running until check returns nil. A check may start a process, so it skips most ticks.
func (s *scenario) await(what string, check func() error) {
	s.t.Helper()
	for deadline := time.Now().Add(testkit.Timeout); ; {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("timed out waiting until %s:\n%v", what, err)
		}

		for range 5 {
			s.tick()
		}
	}
}

func (s *scenario) startCalm() { s.calm = s.log.add(faultSource, "none from here on", 0) }

// comeToRest checks the invariants that must hold once the faults are over.
func (s *scenario) comeToRest() {
	s.startCalm()
	s.await("the gateway resumes its work", func() error { return s.check(afterFaults) })

	s.devices.silent = true
	s.await("the gateway comes to rest", func() error { return s.check(atRest) })
}

func (s *scenario) reportFailure() {
	if !s.t.Failed() && !testing.Verbose() {
		return
	}

	var text strings.Builder
	for _, f := range s.schedule {
		fmt.Fprintln(&text, f)
	}
	s.t.Logf("POSTRIDER_TEST_SEED=%d\nschedule:\n%sfaults as they happened:\n%s",
		s.seed, &text, s.log.all().from(faultSource))
}
