package relay

import (
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/outbox"
)

// warnOfEcho logs, once for each rule, that a published message will come back as an input. An agent that answers such
// inputs never stops. That may be intended, so the message is neither held nor ignored.
func (r *Relay) warnOfEcho(it *outbox.Item) {
	v := r.o.Receiver
	if it.Kind != record.Message || v == nil || r.device != nil && !r.device.sameBroker {
		return // in the last case, the rules are subscribed at the other broker
	}

	for _, i := range ingress.RulesFor(v.ingress, it.Topic) {
		if v.echoed[i].Swap(true) {
			continue
		}

		rule := v.ingress.Rules[i]
		r.log.Warn("a published message matches a subscription, so it comes back as an input",
			"topic", truncate(it.Topic), "run", it.Key.Run, "filter", rule.Filter, "agent", rule.Agent,
			"hint", "unless this is intended, narrow the filter, or exclude the topic with --ignore FILTER")
	}
}
