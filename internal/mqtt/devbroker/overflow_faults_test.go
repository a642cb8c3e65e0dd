//go:build faults

package devbroker_test

import (
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/test/testkit"
)

func TestMessagesBeyondThePacketIDSpaceAreDroppedAndCounted(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	b, err := devbroker.Start("", log.Logger())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	subscribe(t, b.URL(), "s").Close()
	c := dial(t, mqtt.Options{Broker: b.URL(), ClientID: "c"})
	if err := publishTo("nobody", c, 0, 1000); err != nil { // makes mochi's 16-bit sort key wrap around in the middle of the queue
		t.Fatal(err)
	}
	publish(t, c, 0, 65_535+7)
	testkit.Eventually(t, "7 messages are dropped", func() bool { return b.Dropped() == 7 }) // counted shortly after the last PUBACK
	began := time.Now()
	s := subscribe(t, b.URL(), "s")
	t.Logf("the session resumed after %s", time.Since(began))
	expect(t, s, 0, 65_535)
	testkit.Eventually(t, "a warning", func() bool { return strings.Contains(log.String(), "dropped acknowledged messages") })
}
