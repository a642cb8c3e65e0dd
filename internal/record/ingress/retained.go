package ingress

import (
	"maps"
	"slices"
	"strings"

	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// Retained says which stored messages a rule gets. A broker sends those after every SUBSCRIBE, with the RETAIN flag.
// It is a set, because the handlers of an app can share a rule and choose differently.
type Retained uint8

// The choices.
const (
	RetainedDefault Retained = 1 << iota // the topics are events, unless Ingress.RetainedTopics marks them as states
	RetainedAlways                       // the topics are states
	RetainedNever                        // the topics are events
)

// RetainedIf returns the choice for an explicit retained=true or retained=false.
func RetainedIf(state bool) Retained {
	if state {
		return RetainedAlways
	}
	return RetainedNever
}

// String lists the choices.
func (r Retained) String() string {
	var names []string
	for i, name := range []string{"default", "always", "never"} {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " and ")
}

// DeclaresRetained reports whether all handlers of a rule have made a choice, so that RetainedTopics does not apply.
func (in *Ingress) DeclaresRetained(r Rule) bool {
	return in.RetainedRules[r] != 0 && in.RetainedRules[r]&RetainedDefault == 0
}

// choice returns what a rule's handlers have declared, and what applies on the topic to those that have declared
// nothing. Either is 0 if there are no such handlers.
func (in *Ingress) choice(r Rule, topic string) (declared, others Retained) {
	declared = in.RetainedRules[r]
	if in.DeclaresRetained(r) {
		return declared, 0
	}

	others = RetainedDefault
	for filter, state := range in.RetainedTopics {
		if record.FilterMatches(filter, topic) {
			others = max(others, RetainedIf(state))
		}
	}
	return declared &^ RetainedDefault, others
}

func (in *Ingress) isState(r Rule, topic string) bool {
	declared, others := in.choice(r, topic)
	return (declared|others)&RetainedAlways != 0
}

// DescribeRetained lists the choices that apply to a rule, or returns "" if it only ignores stored messages.
func (in *Ingress) DescribeRetained(r Rule) string {
	var choices []string
	declared, others := in.choice(r, "")
	if declared&RetainedAlways != 0 {
		choices = append(choices, in.RetainedRules[r].String())
	}

	for _, filter := range slices.Sorted(maps.Keys(in.RetainedTopics)) {
		if others != 0 && record.FiltersOverlap(filter, r.Filter) {
			choices = append(choices, RetainedIf(in.RetainedTopics[filter]).String()+" on "+filter)
		}
	}
	return strings.Join(choices, ", ")
}

// HasStates reports whether some rule may want stored messages after every connection.
func (in *Ingress) HasStates() (has bool) {
	for _, choice := range in.RetainedRules {
		has = has || choice&RetainedAlways != 0
	}
	for _, state := range in.RetainedTopics {
		has = has || state
	}
	return has
}

// takes reports whether a rule that matches a message gets it.
func (in *Ingress) takes(r Rule, m *inboundMessage) bool {
	return !m.retained || !IsMode(r.Run) && in.isState(r, m.topic)
}

// handlerFilters returns the filters whose handlers get a stored message, or nil if the agent needs no such list. One
// input serves all handlers of an app's run.
func (in *Ingress) handlerFilters(agent string, m *inboundMessage) (filters []string) {
	if !m.retained {
		return nil
	}

	needed := false
	for _, i := range RulesFor(in, m.topic) {
		r := in.Rules[i]
		if r.Agent != agent {
			continue
		}

		// A handler that has declared nothing cannot tell whether RetainedTopics has asked for the message.
		_, others := in.choice(r, m.topic)
		withheld := others != 0 && others != RetainedAlways
		needed = needed || withheld && in.index().merged[r]
		if in.takes(r, m) && !slices.Contains(filters, r.Filter) {
			filters = append(filters, r.Filter)
		}
	}

	if !needed {
		return nil
	}
	return filters
}

// appendFilters adds the field filters to the unfinished data of a plain message, unless there are none.
func appendFilters(data []byte, filters []string) []byte {
	if len(filters) == 0 {
		return data
	}

	data = rawjson.AppendField(data, `,"filters":[`, filters[0])
	for _, f := range filters[1:] {
		data = rawjson.AppendField(data, ",", f)
	}
	return append(data, ']')
}

// Decliners returns the keys of the rules and the public agent that match a topic, but ignore its stored message.
func (in *Ingress) Decliners(topic string) (keys []string) {
	for i, key := range in.PublicKeys {
		if record.FilterMatches(in.Topics.AgentInboxFilter("", in.Public[i]), topic) {
			keys = append(keys, key)
		}
	}

	m := inboundMessage{topic: topic, retained: true}
	for _, i := range RulesFor(in, topic) {
		if in.RuleKeys != nil && !in.takes(in.Rules[i], &m) {
			keys = append(keys, in.RuleKeys[i])
		}
	}
	return keys
}
