package ingress

import (
	"strings"
	"testing"
)

// parseSource parses a rule, or a schedule if the text starts with @.
func parseSource(t *testing.T, s string) RunSource {
	t.Helper()
	r, err := ParseRule(s)
	if err != nil {
		t.Fatal(err)
	}

	if strings.HasPrefix(s, "@") {
		return RunSource{Agent: r.Agent, Run: r.Run, Schedule: r.Filter}
	}
	return RunSource{Rule: r}
}

func TestSharedRuns(t *testing.T) {
	for pair, want := range map[string]bool{
		// One message gives the same run twice.
		"sensors/+=a/{1}  sensors/+=b/{1}":       true,
		"sensors/#=a/{1...}  sensors/+=b/{1}":    true,
		"sensors/#=a/{1...}  sensors/#=b/{1...}": true,
		"sensors/+=a/{1}  sensors/door=b/door":   true,
		"sensors/+=a/{1}  sensors/door=b/{1}":    true,
		"s/+/+=a/{1}/{2}  s/+/+=b/{1...}":        true,
		"s/+=a/s-{1}  s/+=b/{0}-{1}":             true,

		// Both name one fixed run.
		"x=a/main  y=b/main":          true,
		"x/+=a/{0}  y=b/x":            true,
		"@daily=a/Hall 1  y=b/Hall 1": true,

		// The same things have topics in two places.
		"dev/+/temp=a/{1}  dev/+/door=b/{1}":         true,
		"temp/+=a/room-{1}  home/hum/+=b/room-{2}":   true,
		"@daily=a/room-kitchen  temp/+=b/room-{1}":   true,
		"alarm=a/room-kitchen  temp/+=b/room-{1}":    true,
		"temp/+=a/{1}  zigbee/#=b/{1...}":            true,
		"@daily=a/room(1)-x  temp/+=b/room({1})-{0}": false,

		// They cannot collide.
		"sensors/+=a/{1}  sensors/+=a/{1}":      false,
		"sensors/+=a/a-{1}  sensors/+=b/b-{1}":  false,
		"sensors/+=a  sensors/+=b":              false,
		"sensors/+=a/{1}  sensors/+=b":          false,
		"x/+=a/{0}-{1}  y/+=b/{0}-{1}":          false,
		"x/#=a/{0...}  y/#=b/{0...}":            false,
		"s/+/temp=a/{1...}  s/+/door=b/{1...}":  false,
		"s/door=a/{1}  s/window=b/{1}":          false,
		"@daily=a/lamp.1  y=b/lamp 1":           false,
		"@daily=a/report  sensors/+=b/room-{1}": false,

		// They collide only by coincidence.
		"sensors/+=a/{1}  sensors/+=b/b-{1}":   false,
		"@daily=a/nightly  sensors/+=b/{1}":    false,
		"@daily=a/daily-sum  s/+/+=b/{1}-{2}":  false,
		"site/+/+=a/{1}  site/+/+=b/{2}":       false,
		"site/+/up=a/{1}  site/+/pump/+=b/{3}": false,
	} {
		first, second, _ := strings.Cut(pair, "  ")
		a, b := parseSource(t, first), parseSource(t, second)
		for _, sources := range [][]RunSource{{a, b}, {b, a}} {
			shared := SharedRuns(sources)
			if got := len(shared) > 0; got != want {
				t.Errorf("%s and %s: shared is %t, want %t", sources[0], sources[1], got, want)
				continue
			}
			if !want {
				continue
			}

			renamed := parseSource(t, strings.Split(shared[0].Remedy(), "'")[1])
			if len(SharedRuns([]RunSource{sources[0], renamed})) > 0 {
				t.Errorf("%s: the remedy %s does not help", pair, renamed)
			}
		}
	}
}

func TestAgentsOnDifferentNodesShareNoRun(t *testing.T) {
	a, b := parseSource(t, "s/+=a/{1}"), parseSource(t, "s/+=b/{1}")
	b.Node = "hq"
	if shared := SharedRuns([]RunSource{a, b}); len(shared) != 0 {
		t.Errorf("a hosted and a routed agent share runs: %v", shared)
	}

	a.Node = "hq"
	if shared := SharedRuns([]RunSource{a, b}); len(shared) != 1 {
		t.Errorf("two agents of one other node share %d runs, want 1", len(shared))
	}
}
