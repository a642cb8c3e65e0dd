package app

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"postrider/internal/record/ingress"
)

// subscription is a declared rule with its options. Several entries may have the same rule.
type subscription struct {
	Filter, Agent, Run, Mode string

	Retained *bool
	MaxAgeMS *int64 `json:"max_age_ms"`
	Latest   bool
}

const maxAgeLimitMS = int64(math.MaxInt64 / time.Millisecond)

// setSubscriptions validates the entries, and splits them into rules and options.
func (l *Layout) setSubscriptions(entries []subscription) error {
	l.Retained = map[ingress.Rule]ingress.Retained{}
	for _, s := range entries {
		if err := l.addSubscription(s); err != nil {
			return fmt.Errorf("subscription to %.80q: %w", s.Filter, err)
		}
	}

	l.Subscriptions, l.Skips = distinct(l.Subscriptions), distinct(l.Skips)
	return nil
}

func (l *Layout) addSubscription(s subscription) error {
	run, err := runOrMode(s.Run, s.Mode, "start", "overlap", "listen")
	r := ingress.Rule{Filter: s.Filter, Agent: s.Agent, Run: run}
	if err := cmp.Or(err, r.Check()); err != nil {
		return err
	}
	if !l.HasAgent(r.Agent) {
		return fmt.Errorf("the app has no agent %s", r.Agent)
	}
	l.Subscriptions = append(l.Subscriptions, r)

	switch {
	case s.Mode != "":
		l.Retained[r] = ingress.RetainedNever
	case s.Retained == nil:
		l.Retained[r] |= ingress.RetainedDefault
	default:
		l.Retained[r] |= ingress.RetainedIf(*s.Retained)
	}

	skip := ingress.Skip{Filter: s.Filter, Agent: s.Agent, Latest: s.Latest}
	if ms := s.MaxAgeMS; ms != nil {
		if *ms < 1 || *ms > maxAgeLimitMS {
			return fmt.Errorf("max_age_ms must be between 1 and %d", maxAgeLimitMS)
		}
		skip.MaxAge = time.Duration(*ms) * time.Millisecond
	}
	if skip.Latest || skip.MaxAge > 0 {
		l.Skips = append(l.Skips, skip)
	}
	return nil
}

// runOrMode returns the run of an entry, or the text that stands for its mode; see ingress.IsMode.
func runOrMode(run, mode string, modes ...string) (string, error) {
	switch {
	case mode == "" && ingress.IsMode(run):
		return "", fmt.Errorf("the run %s is reserved", run)
	case mode == "":
		return run, nil
	case run != "" || !slices.Contains(modes, mode):
		return "", fmt.Errorf("the mode %.40q must be one of %s, and excludes a run", mode, strings.Join(modes, ", "))
	}
	return "{" + mode + "}", nil
}

// SkipsStarts reports whether an agent has a subscription or a schedule with ingress.ModeStart.
func (l Layout) SkipsStarts(name string) bool {
	return slices.ContainsFunc(l.Schedules, func(s Schedule) bool { return s.Agent == name && s.Run == ingress.ModeStart }) ||
		slices.ContainsFunc(l.Subscriptions, func(r ingress.Rule) bool { return r.Agent == name && r.Run == ingress.ModeStart })
}

// subscriptionItems describes the rules and their options for Changes.
func (l Layout) subscriptionItems() (items []string) {
	for _, r := range l.Subscriptions {
		rule := r.Filter + "=" + strings.TrimSuffix(r.Agent+"/"+r.Run, "/")
		items = append(items, "subscription "+rule)
		if choice := l.Retained[r]; choice > ingress.RetainedDefault && !ingress.IsMode(r.Run) {
			items = append(items, fmt.Sprintf("retained (%s) for %s", choice, rule))
		}
	}

	for _, s := range l.Skips {
		if s.MaxAge > 0 {
			items = append(items, fmt.Sprintf("maximum age %s for %s=%s", s.MaxAge, s.Filter, s.Agent))
		}
		if s.Latest {
			items = append(items, fmt.Sprintf("latest for %s=%s", s.Filter, s.Agent))
		}
	}
	return distinct(items)
}
