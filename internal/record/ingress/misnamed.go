package ingress

import (
	"regexp"
	"strings"
)

// misnamedReason matches the reasons that version 0.1.0 stored when a rule's run name was invalid. It captures the
// rule's RUN.
var misnamedReason = regexp.MustCompile(`^(?:run ([\w{}-]+) of the topic|expand ([\w{}-]+) from the topic: run name) `)

// DecodeMisnamed decodes a dead letter again if version 0.1.0 stored it because its topic did not give a valid run
// name. The arguments are the dead letter's fields. It does not record the retain flag, which therefore reads as false.
// The result has a Fault if the message is also invalid for another reason.
func DecodeMisnamed(agent, source, reason string, payload []byte) (in Inbound, misnamed bool) {
	match := misnamedReason.FindStringSubmatch(reason)
	topic, fromMQTT := strings.CutPrefix(source, "mqtt:")
	if match == nil || !fromMQTT {
		return Inbound{}, false
	}
	if strings.HasSuffix(reason, " bytes are kept)") {
		return Inbound{Fault: "only the start of its payload was kept"}, true
	}

	m := inboundMessage{topic: topic, payload: payload, size: len(payload)}
	return m.ruleInput(Rule{Agent: agent, Run: match[1] + match[2]}), true
}
