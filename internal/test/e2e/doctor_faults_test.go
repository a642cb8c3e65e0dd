//go:build faults

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
)

// expectDoctor runs doctor on the broker. want maps checks to the start of their state and detail.
func (m *member) expectDoctor(passes bool, want map[string]string, args ...string) {
	m.t.Helper()
	checks, passed := m.doctor(args...)
	for check, start := range want {
		if passed != passes || !strings.HasPrefix(checks[check], start) {
			m.t.Fatalf("doctor passed: %t, want %t with %s %q: %q", passed, passes, check, start, checks)
		}
	}
}

// snapshot copies the files of a stopped node, and returns a function that puts them back.
func (m *member) snapshot() (rollBack func()) {
	m.t.Helper()
	files := map[string][]byte{m.db: nil, m.db + ".epoch": nil}
	for name := range files {
		var err error
		if files[name], err = os.ReadFile(name); err != nil {
			m.t.Fatal(err)
		}
	}
	return func() {
		for name, content := range files {
			if err := os.WriteFile(name, content, 0o600); err != nil {
				m.t.Fatal(err)
			}
		}
	}
}

func TestDoctorReportsASecondDatabase(t *testing.T) {
	t.Parallel()
	const inUse = "another database is online under this node's name"
	f := aclFleet(t, "")
	original, second := f.node("gw").start(), f.node("gw")
	original.post(1, "r")
	awaitShipped(t, original.db)
	second.launch(f.broker.flags()...)
	f.await("doctor reports the waiting relay without --broker", func() error {
		if out, err := second.try("doctor"); err == nil || !strings.Contains(out, inUse) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
	second.expectDoctor(false, map[string]string{"broker": "fail: " + inUse})
	original.expectDoctor(true, map[string]string{"broker": "ok"})

	original.stop()
	second.post(1, "r")
	awaitShipped(t, second.db)
	second.run("doctor")
	second.expectDoctor(true, map[string]string{"broker": "ok"})
}

// The epoch file is rolled back too, so only the broker has the evidence.
func TestDoctorReportsARolledBackDatabase(t *testing.T) {
	t.Parallel()
	node := aclFleet(t, "").node("gw")
	node.start().stop()
	rollBack := node.snapshot()
	node.start().post(1, "r")
	awaitShipped(t, node.db)
	node.stop()
	rollBack()
	node.expectDoctor(false, map[string]string{"broker": "fail: the broker reports ship sequence"})
	node.run("restore", node.db)
	node.expectDoctor(true, map[string]string{"broker": "ok"})
}

func TestDoctorWarnsAboutMissingFeatures(t *testing.T) {
	t.Parallel()
	t.Run("retain", func(t *testing.T) {
		t.Parallel()
		aclFleet(t, "", "retain_available false").node("n").expectDoctor(true, map[string]string{"broker": "ok", "retain": "warn"})
	})
	t.Run("will", func(t *testing.T) {
		t.Parallel()
		f := aclFleet(t, "")
		proxy := mqtttest.NewProxy(t, strings.TrimPrefix(f.broker.url, "tcp://"))
		proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
			const hasWill = 0x04
			if _, rest, _ := bytes.Cut(p.Raw, []byte("MQTT")); p.Type == mqtttest.Connect && rest[1]&hasWill != 0 {
				return mqtttest.CutBefore
			}
			return mqtttest.Pass
		})
		f.broker.url = proxy.URL()
		f.node("n").expectDoctor(true, map[string]string{"broker": "ok", "will": "warn"})
	})
}
