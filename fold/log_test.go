package fold

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// The log is throttled even if every session receives a message.
func TestSessionEndLogsAreThrottled(t *testing.T) {
	t.Parallel()
	b, f, log := mqtttest.StartBroker(t), openNew(t, Options{}), &testkit.Log{}
	proxy := mqtttest.NewProxy(t, b.Addr())
	o := subscriberOptions(proxy.URL())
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

func TestMalformedMessagesAreLoggedOnceAMinute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		f := openNew(t, Options{Logger: log.Logger(), Store: sqlite.Options{Clocks: new(testkit.Clock).Clocks()}})
		for i, want := range []int{1, 1, 1, 2} {
			if _, err := f.Apply(t.Context(), []Arrived{{Err: errors.New("not JSON")}}); err != nil {
				t.Fatal(err)
			}
			if got := log.Count("level=WARN"); got != want {
				t.Errorf("after %d s: %d warnings, want %d", 25*i, got, want)
			}
			<-time.After(25 * time.Second)
		}
	})
}
