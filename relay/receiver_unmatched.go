package relay

import (
	"postrider/internal/mqtt"
	"postrider/internal/record/ingress"
)

// dropUnmatched counts a message that matches no rule, and warns unless that is expected.
func (v *Receiver) dropUnmatched(m mqtt.Message) {
	v.unmatched.Inc()
	topic := m.Topic
	switch filter := v.ingress.DottedFilter(topic); {
	case m.Truncated():
		if v.throttle.Allow("oversized") {
			v.log.Warn("dropped an oversized message that is not an input", "topic", truncate(topic), "bytes", m.Size)
		}
	case filter != "":
		if v.throttle.Allow("dotted") {
			v.log.Warn("dropped a message because the broker turned the dots in its topic into slashes, as RabbitMQ does; "+
				"write the filter with slashes", "topic", truncate(topic), "filter", filter)
		}
	case ingress.Covers(v.sub.Filters, topic): // overlapping rules share a wider subscription
	case v.throttle.Allow("unmatched"): // a filter is left over from an earlier configuration
		v.log.Warn("dropped a message that matches no configured subscription", "topic", truncate(topic))
	}
}

// warnAboutSubscriptions logs the subscriptions that will not work as configured.
func (v *Receiver) warnAboutSubscriptions(refused error) {
	if refused != nil && v.throttle.Allow("refused subscription") {
		v.log.Warn("a subscription was refused; lost events or commands may not be sent again", "err", refused)
	}
	if a, b, found := v.ingress.OverlappingFilters(); found && v.throttle.Allow("overlap") {
		v.log.Warn("two filters overlap and cannot share a subscription; some brokers deliver a message that matches both twice",
			"filter", a, "other_filter", b)
	}
}
