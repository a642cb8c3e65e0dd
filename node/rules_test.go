package node

import (
	"context"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

const echoWarning = "a published message matches a subscription"

func TestPublishedTopicThatMatchesARuleIsReportedOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		devices string // "", "same" or "other"
		ignore  []string
		want    []string
	}{
		"one broker":           {want: []string{"lamp", "report"}},
		"ignored":              {ignore: []string{"lamp"}, want: []string{"report"}},
		"device broker":        {devices: "other", want: []string{"lamp"}},
		"one broker for both":  {devices: "same", want: []string{"lamp", "report"}},
		"ignored at a gateway": {devices: "other", ignore: []string{"lamp"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log testkit.Log
			uplink := newSite(t)
			devices, o := uplink, lampOptions(uplink.broker(), Broker{})
			if c.devices == "other" {
				devices = newSite(t)
			}
			if c.devices != "" {
				o.DeviceBroker = devices.broker()
			}
			o.Agents["sink"], o.Logger = echoOptions(t).Agents["a"], log.Logger()
			o.Messaging = Messaging{Ignore: c.ignore, Subscriptions: []Subscription{
				{Filter: "lamp", Agent: "sink"}, {Filter: "report", Agent: "sink"}, {Filter: "unused", Agent: "sink"},
			}}

			g := &gateway{t: t, Node: open(t, newPath(t), o)}
			stop := start(t, g.Run)
			g.press("one")
			g.press("two")
			devices.expect("lamp", "one two")
			uplink.expect("report", "one two")
			stop()

			if log.Count(echoWarning) != len(c.want) {
				t.Errorf("want warnings for %q:\n%s", c.want, &log)
			}
			for _, topic := range c.want {
				if log.Count("topic="+topic+" run=r filter="+topic) != 1 {
					t.Errorf("want one warning for %s:\n%s", topic, &log)
				}
			}
		})
	}
}

func TestSharedRunNamesAreReportedAtTheStart(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	path, o := newPath(t), echoOptions(t)
	o.Agents["b"], o.Broker, o.Logger = o.Agents["a"], startBroker(t), log.Logger()
	o.Routes = map[string]Route{"far": {Node: "hq"}}
	o.Schedules = []Schedule{{Spec: "@every 1h", Agent: "a", Run: "main"}}
	o.Messaging.Subscriptions = []Subscription{
		{"sensors/+", "a", "{1}"}, {"sensors/+", "b", "{1}"}, {"sensors/+", "far", "{1}"}, {"alarm", "b", "main"},
	}
	const rules = `first="sensors/+=a/{1}" second="sensors/+=b/{1}" ` +
		`hint="give each agent its own run names, as in 'sensors/+=b/b-{1}'"`
	const schedule = `first="@every 1h=a/main" second="alarm=b/main"`

	check := func(run func(context.Context) error, want ...string) {
		t.Helper()
		before := len(log.String())
		stop := start(t, run)
		testkit.Eventually(t, "the subscription", func() bool {
			return strings.Contains(log.String()[before:], "subscribed to inputs")
		})
		stop()

		logged := log.String()[before:]
		for _, text := range want {
			if !strings.Contains(logged, text) || strings.Count(logged, "the same run names") != len(want) {
				t.Errorf("want %d warnings, one with %s:\n%s", len(want), text, logged)
			}
		}
	}

	check(open(t, path, o).Run, rules, schedule)
	check(func(ctx context.Context) error {
		return RunRelay(ctx, path, RelayOptions{Broker: o.Broker, Messaging: o.Messaging, Logger: o.Logger})
	}, rules)
}
