package record

import (
	"fmt"
	"strings"
)

// Rule turns the messages on third-party topics into inputs for an agent.
type Rule struct {
	Filter string // MQTT topic filter
	Agent  string
	Run    string // run name, in which {n} expands to level n of the topic, counted from 0; if empty, see Ingress
}

func (r *Rule) check() error {
	if err := checkFilter(r.Filter); err != nil {
		return fmt.Errorf("filter %w", err)
	}
	if err := CheckName(r.Agent); err != nil {
		return fmt.Errorf("agent %w", err)
	}
	if r.Run == "" {
		return nil
	}
	levels := strings.Split(r.Filter, "/")
	if n := len(levels) - 1; levels[n] == "#" {
		levels = levels[:n] // # may match zero levels
	}
	for i := range levels {
		if levels[i] == "+" {
			levels[i] = "x" // a placeholder that is valid in any name
		}
	}
	run, err := expandTemplate(r.Run, levels)
	if err != nil {
		return fmt.Errorf("run %w", err)
	}
	if err := CheckName(run); err != nil {
		return fmt.Errorf("run %w", err)
	}
	return nil
}

// ParseRule parses and validates FILTER=AGENT[/RUN]. It splits at the last =, because a filter may contain that character.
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
	if err := r.check(); err != nil {
		return Rule{}, fmt.Errorf("%.80q: %w", s, err)
	}
	return r, nil
}

// expandTemplate replaces each {n} by levels[n].
func expandTemplate(run string, levels []string) (string, error) {
	var b strings.Builder
	for rest := run; ; {
		before, after, found := strings.Cut(rest, "{")
		b.WriteString(before)
		if !found {
			return b.String(), nil
		}
		number, after, found := strings.Cut(after, "}")
		n, ok := parseDecimal([]byte(number))
		if !found || !ok {
			return "", fmt.Errorf("%.80q: braces must contain the number of a topic level, such as {1}", run)
		}
		if n >= int64(len(levels)) {
			return "", fmt.Errorf("%.80q: the filter guarantees only levels 0 to %d, not {%s}", run, len(levels)-1, number)
		}
		b.WriteString(levels[n])
		rest = after
	}
}
