package relay

import (
	"log/slog"

	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/outbox"
)

// warnOfEcho logs, once for each rule, that a published message will come back as an input. An agent that answers such
// inputs never stops. That may be intended, so the message is neither delayed nor ignored. v may be nil.
func (v *Receiver) warnOfEcho(it *outbox.Item, log *slog.Logger) {
	if it.Kind != record.Message || v == nil || v.echoed == nil {
		return
	}

	for _, i := range ingress.RulesFor(v.ingress, it.Topic) {
		if v.echoed[i].Swap(true) {
			continue
		}

		rule := v.ingress.Rules[i]
		log.Warn("a published message matches a subscription, so it comes back as an input",
			"topic", truncate(it.Topic), "run", it.Key.Run, "filter", rule.Filter, "agent", rule.Agent,
			"hint", "unless this is intended, narrow the filter, or exclude the topic with --ignore FILTER")
	}
}
