package fold

import (
	"testing"

	"postrider/internal/mqtttest"
	"postrider/internal/testkit"
)

// Also when something arrives in each of them.
func TestSessionsThatEndAreOneLine(t *testing.T) {
	t.Parallel()
	b, f, log := startBroker(t), openNew(t, Options{}), &testkit.Log{}
	proxy := mqtttest.NewProxy(t, b.Addr())
	o := broker(proxy.URL())
	o.Logger = log.Logger()
	subscribe(t, f, o)
	for i, e := range events(3) {
		publishRecords(t, b, e)
		awaitRecords(t, f, int64(i+1))
		proxy.Cut()
		testkit.Eventually(t, "the next session", func() bool { return log.Count("msg=subscribed") > i+1 })
	}
	if log.Count("session ended") != 1 {
		t.Errorf("log: %s", log)
	}
}
