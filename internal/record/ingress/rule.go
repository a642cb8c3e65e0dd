package ingress

import (
	"fmt"
	"strings"

	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// Rule turns the messages on third-party topics into inputs for an agent.
type Rule struct {
	Filter string // MQTT topic filter
	Agent  string
	// Run is the text for record.RunName. {n} is level n of the topic, counted from 0, and {n...} the levels from n on.
	// If Run is empty, see Ingress. An app may also give a mode, such as ModeStart.
	Run string
}

// UnhostedError reports MQTT inputs that could never reach their agent. Flag is --public or --subscribe.
type UnhostedError struct{ Flag, Agent string }

func (e *UnhostedError) Error() string {
	return "agent " + e.Agent + " is not hosted here and has no route"
}

// Check validates the filter, the agent and the run.
func (r *Rule) Check() error {
	if err := record.CheckFilter(r.Filter); err != nil {
		return fmt.Errorf("filter %w", err)
	}
	if err := record.CheckName(r.Agent); err != nil {
		return fmt.Errorf("agent %w", err)
	}
	if r.Run == "" || IsMode(r.Run) {
		return nil
	}

	levels := strings.Split(r.Filter, "/")
	if n := len(levels) - 1; levels[n] == "#" {
		levels = levels[:n] // # may match zero levels
	}
	for i := range levels {
		levels[i] = "x" // a placeholder that is valid in any name
	}

	run, err := expandTemplate(r.Run, levels, strings.HasSuffix(r.Filter, "#"))
	if err != nil {
		return fmt.Errorf("run %w", err)
	}
	if err := record.CheckRunText(run); err != nil && run != "" {
		return fmt.Errorf("run %w", err)
	}

	return nil
}

// ParseRule parses and validates FILTER=AGENT[/RUN]. It splits at the last =, because a filter may contain that
// character.
func ParseRule(s string) (Rule, error) {
	i := strings.LastIndexByte(s, '=')
	if i < 0 {
		return Rule{}, fmt.Errorf("%.80q is not FILTER=AGENT or FILTER=AGENT/RUN", s)
	}

	r := Rule{Filter: s[:i]}
	var hasRun bool
	r.Agent, r.Run, hasRun = strings.Cut(s[i+1:], "/")
	if hasRun && r.Run == "" {
		return Rule{}, fmt.Errorf("%.80q has no run after the slash", s)
	}
	if IsMode(r.Run) {
		return Rule{}, fmt.Errorf("%.80q: only the workflow of an app can declare %s", s, r.Run)
	}

	if err := r.Check(); err != nil && strings.Contains(r.Filter, "=") {
		return Rule{}, fmt.Errorf("%.80q: %w; the filter extends to the last =", s, err)
	} else if err != nil {
		return Rule{}, fmt.Errorf("%.80q: %w", s, err)
	}

	return r, nil
}

// expandTemplate replaces each {n} by levels[n], and each {n...} by the levels from n on. If emptyRest is set, there
// may be no such levels.
func expandTemplate(run string, levels []string, emptyRest bool) (string, error) {
	var b strings.Builder
	for rest := run; ; {
		before, after, opened := strings.Cut(rest, "{")
		inside, after, closed := strings.Cut(after, "}")
		number, toEnd := strings.CutSuffix(inside, "...")
		n, ok := rawjson.ParseDecimal([]byte(number))
		if strings.Contains(before, "}") || opened && (!closed || !ok) {
			return "", fmt.Errorf("%.80q: braces must contain the number of a topic level, such as {1} or {1...}", run)
		}

		b.WriteString(before)
		switch count := int64(len(levels)); {
		case !opened:
			return b.String(), nil
		case n > count || n == count && !(toEnd && emptyRest):
			return "", fmt.Errorf("%.80q: the filter guarantees only levels 0 to %d, not {%s}%s",
				run, count-1, inside, restHint(n == count && emptyRest, number))
		case toEnd:
			b.WriteString(strings.Join(levels[n:], "/"))
		default:
			b.WriteString(levels[n])
		}
		rest = after
	}
}

func restHint(applies bool, number string) string {
	if !applies {
		return ""
	}
	return "; use {" + number + "...} for the levels that # matches"
}

// Decode converts one message that is not retained, without checking that its topic matches the rule.
func (r Rule) Decode(topic string, payload []byte) Inbound {
	m := inboundMessage{topic: topic, payload: payload, size: len(payload)}
	return m.ruleInput(r)
}
