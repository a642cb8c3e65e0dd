package node

import (
	"slices"
	"testing"

	"postrider/internal/ops"
)

func TestOnlyAStateTakesARetainedMessageAndTheOthersAreCounted(t *testing.T) {
	t.Parallel()
	broker, path := newSite(t), newPath(t)
	o := echoOptions(t)
	o.Broker = broker.broker()
	o.Messaging = Messaging{
		Subscriptions: []Subscription{{"door/press", "a", "door"}, {"window", "a", "window"}},
		Public:        []string{"a"},
		Retained:      map[string]bool{"window": true},
	}
	for _, topic := range []string{"door/press", "window", o.withDefaults().TopicRoot + "/v1/default/agents/a/inbox"} {
		broker.publish(topic, true, "1")
	}

	stop := runAndClose(t, path, o)
	awaitBrokers(t, path, "connected")
	broker.publish("door/press", true, "2") // a live message, whatever its flag
	awaitSetup(t, path, "the live press", func(s *ops.Setup) bool { return s.Rules[0].Messages > 0 })
	stop()

	s := awaitBrokers(t, path, "stopped")
	var messages, ignored []int64
	for _, rule := range s.Rules {
		messages, ignored = append(messages, rule.Messages), append(ignored, rule.RetainedIgnored)
	}
	if !slices.Equal(messages, []int64{1, 1, 0}) || !slices.Equal(ignored, []int64{1, 0, 1}) {
		t.Errorf("the rules have taken %v messages and ignored %v", messages, ignored)
	}
	if !slices.Contains(s.Rules[0].Notes, "1 retained message was ignored") {
		t.Errorf("the notes are %q", s.Rules[0].Notes)
	}
}
