package ingress

import (
	"slices"
	"strings"

	"postrider/internal/rawjson"
	"postrider/internal/record/journal"
)

// The rules and schedules of a workflow name no run. They have a mode in its place, which no valid template equals.
const (
	ModeStart   = "{start}"   // a new run, unless the previous one of that topic or schedule is unfinished
	ModeOverlap = "{overlap}" // a new run
	ModeListen  = "{listen}"  // the runs that wait for the topic
)

// IsMode reports whether the run of a rule or a schedule is a mode.
func IsMode(run string) bool { return run == ModeStart || run == ModeOverlap || run == ModeListen }

// Listens reports whether a workflow may wait for messages.
func (in *Ingress) Listens() bool {
	return slices.ContainsFunc(in.Rules, func(r Rule) bool { return r.Run == ModeListen })
}

// IsPlain reports whether an input's data has the form of a plain message.
func IsPlain(inputType, source string) bool {
	return inputType == TypeRaw || inputType == journal.TypeMessage ||
		inputType == journal.Start && strings.HasPrefix(source, "mqtt:")
}

// workflowInput converts a message for a rule with a mode. A workflow selects by topic and not by type, so a CloudEvent gets
// the form of a plain message, and keeps its ID.
func (m *inboundMessage) workflowInput(r Rule) Inbound {
	i := m.ruleInput(Rule{Agent: r.Agent})
	if i.Mode, i.Topic = r.Run, m.topic; i.Fault != "" {
		return i
	}

	if m.isEvent() {
		data := append(rawjson.AppendField(nil, `{"topic":`, m.topic), `,"json":`...)
		i.Source, i.Data = "mqtt:"+m.topic, append(append(data, i.Data...), `,"retained":false}`...)
	}
	if i.Type = journal.Start; i.Mode == ModeListen {
		i.Type = journal.TypeMessage
	}
	return i
}
