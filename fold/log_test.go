package fold

import (
	"log/slog"
	"strings"
	"testing"

	"postrider/internal/mqtttest"
	"postrider/internal/testkit"
)

// Also when something arrives in each of them.
func TestSessionsThatEndAreOneLine(t *testing.T) {
	b, f, log := startBroker(t), openNew(t, Options{}), &syncLog{}
	proxy := mqtttest.NewProxy(t, b.Addr())
	o := broker(proxy.URL())
	o.Logger = slog.New(slog.NewTextHandler(log, nil))
	subscribe(t, f, o)
	for i, e := range events(3) {
		publishRecords(t, b, e)
		awaitRecords(t, f, int64(i+1))
		proxy.Cut()
		testkit.Eventually(t, "the next session", func() bool { return strings.Count(log.String(), "msg=subscribed") > i+1 })
	}
	if strings.Count(log.String(), "session ended") != 1 {
		t.Errorf("log: %s", log)
	}
}
