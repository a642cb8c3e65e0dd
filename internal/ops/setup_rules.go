package ops

import (
	"context"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/setup"
)

// SetupRule is a rule for MQTT messages, and what it has matched.
type SetupRule struct {
	Kind            string   `json:"kind"`
	Broker          string   `json:"broker"`
	Filter          string   `json:"filter"`
	Agent           string   `json:"agent"`
	Run             string   `json:"run"`
	App             bool     `json:"app"`
	State           string   `json:"state"`
	Messages        int64    `json:"messages"`
	Duplicates      int64    `json:"duplicates"`
	DeadLetters     int64    `json:"dead_letters"`
	RetainedIgnored int64    `json:"retained_ignored"`
	LastTopic       string   `json:"last_topic"`
	LastTime        Time     `json:"last_time"`
	CountedSince    Time     `json:"counted_since"`
	Notes           []string `json:"notes"`
}

// Suspect reports whether the rule should stand out. An --ignore filter or a public agent without messages is normal.
func (r *SetupRule) Suspect() bool {
	return r.State == "refused" || r.Kind == setup.Subscribe && r.State != "matched"
}

func (r *setupReader) addRules(ctx context.Context) error {
	counts, err := setup.ReadCounts(ctx, r.store)
	if err != nil {
		return err
	}

	subscribed := map[string]bool{}
	var ignored []string
	for _, rule := range r.relay.Report.Rules {
		if subscribed[rule.Key()] = true; rule.Kind == setup.Ignore {
			ignored = append(ignored, rule.Filter)
		}
	}

	for _, rule := range r.relay.Report.Rules {
		if rule.Kind != setup.Unmatched || counts[rule.Key()].Messages > 0 {
			r.addRule(rule, counts, ignored)
		}
	}

	for _, rule := range r.node.Report.AppRules {
		if !subscribed[rule.Key()] {
			r.Rules = append(r.Rules, SetupRule{
				Kind: rule.Kind, Filter: rule.Filter, Agent: rule.Agent, Run: rule.Run, App: true,
				State: "not_subscribed", Notes: []string{},
			})
			r.warn("No relay has the rule %s of an app. Start postrider relay with the same --app.", rule.Filter)
		}
	}
	return nil
}

func (r *setupReader) addRule(rule setup.Rule, counts setup.Counts, ignored []string) {
	c := counts[rule.Key()]
	shown := SetupRule{
		Kind: rule.Kind, Filter: rule.Filter, Agent: rule.Agent, Run: rule.Run, App: rule.App, State: "matched",
		Messages: c.Messages, Duplicates: c.Duplicates, DeadLetters: c.Dead,
		RetainedIgnored: counts[setup.RetainedKey(rule.Key())].Messages,
		LastTopic:       c.LastTopic, LastTime: Time(c.LastUS), CountedSince: Time(c.SinceUS),
		Notes: r.notesOn(rule, c, ignored),
	}
	if n := shown.RetainedIgnored; n > 0 {
		shown.Notes = append(shown.Notes, counted(n, "retained message was", "retained messages were")+" ignored")
	}
	if skipped := counts[setup.SkippedKey(rule.Key())].Messages; skipped > 0 {
		shown.Notes = append(shown.Notes, counted(skipped, "start was", "starts were")+" skipped for an unfinished run")
	}

	var refused string
	for _, b := range r.relay.Report.Brokers {
		if b.Role == setup.Uplink || rule.Kind != setup.Public {
			shown.Broker, refused = b.Role, b.Refused
		}
	}

	subscribed := rule.Kind == setup.Subscribe || rule.Kind == setup.Public
	switch {
	case subscribed && refused != "" && r.relay.Current && record.FiltersOverlap(refused, rule.Filter):
		shown.State = "refused"
		r.warn("The %s broker refuses the subscription to %s, which stops all its inputs.", shown.Broker, refused)
	case c.Messages == 0 && rule.Kind == setup.Subscribe && shown.RetainedIgnored > 0:
		shown.State = "never_matched"
		r.warn("The rule %s for agent %s has had only retained messages, which it ignores.", rule.Filter, rule.Agent)
	case c.Messages == 0:
		if shown.State = "never_matched"; shown.Suspect() {
			r.warn("The rule %s for agent %s has never matched.", rule.Filter, rule.Agent)
		}
	}

	if subscribed && !slices.ContainsFunc(r.Agents, func(a SetupAgent) bool { return a.Name == rule.Agent }) {
		r.warn("The rule %s names agent %s, which is neither hosted nor routed.", rule.Filter, rule.Agent)
	}
	r.Rules = append(r.Rules, shown)
}

// notesOn lists the reasons why a message that matches a rule may cause no step. ignored has the filters of
// --ignore.
func (r *setupReader) notesOn(rule setup.Rule, c setup.Count, ignored []string) []string {
	notes := []string{}
	if c.Dead > 0 {
		notes = append(notes, counted(c.Dead, "message became a dead letter", "messages became dead letters"))
	}
	if c.Duplicates > 0 {
		notes = append(notes, counted(c.Duplicates, "message was a duplicate", "messages were duplicates"))
	}
	if rule.Kind != setup.Subscribe {
		return notes
	}

	if rule.Retained != "" {
		notes = append(notes, "retained messages: "+rule.Retained)
	}
	for _, filter := range ignored {
		if record.FiltersOverlap(filter, rule.Filter) {
			notes = append(notes, fmt.Sprintf("--ignore %s takes precedence", filter))
		}
	}
	for _, skip := range r.node.Report.Skips {
		if skip.AppliesTo(rule.Agent) && record.FiltersOverlap(skip.Filter, rule.Filter) {
			notes = append(notes, fmt.Sprintf("%s %s may skip its inputs", skip.Flag, skip.Filter))
		}
	}
	return notes
}

// Label names the rule for people.
func (r *SetupRule) Label() string {
	if r.Kind == setup.Unmatched {
		return "(no rule)"
	}
	return r.Filter
}

// Target says for people where the rule's messages go.
func (r *SetupRule) Target() string {
	switch {
	case r.Kind == setup.Ignore:
		return "(ignored)"
	case r.Kind == setup.Unmatched:
		return "(dropped)"
	case r.Kind == setup.Public:
		return r.Agent + " (public)"
	case r.Run != "":
		return r.Agent + "/" + r.Run
	}
	return r.Agent
}
