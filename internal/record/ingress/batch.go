package ingress

import (
	"strings"

	"postrider/internal/record"
)

// appendRuleInputs appends the input of a message for a rule, or that of each element if the message is a batch of events.
func (m *inboundMessage) appendRuleInputs(list []Inbound, r Rule) []Inbound {
	m.splitBatch()
	if m.elements == nil {
		return append(list, m.ruleInput(r))
	}

	for i := range m.elements {
		list = append(list, m.elements[i].ruleInput(r))
	}
	return list
}

// splitBatch sets elements or batchErr if the message is a batch of events. It decodes the batch only once.
func (m *inboundMessage) splitBatch() {
	if m.elements != nil || m.batchErr != nil || !record.IsBatch(m.payload) || !isEventsTopic(m.topic) {
		return
	}

	var payloads [][]byte
	payloads, m.batchErr = record.ParseBatch(m.payload)
	for _, p := range payloads {
		m.elements = append(m.elements, inboundMessage{topic: m.topic, payload: p, size: len(p), retained: m.retained})
	}
}

// isEventsTopic reports whether topic is that of a run's events, under any root.
func isEventsTopic(topic string) bool {
	const belowRoot = 6 // v1/<tenant>/events/<part>/<node>/<run>

	levels := strings.Split(topic, "/")
	root := strings.Join(levels[:max(len(levels)-belowRoot, 0)], "/")
	where, err := record.Topics{Root: root}.Parse(topic)
	return err == nil && where.Kind == record.EventsTopic
}
