package app

import (
	"encoding/json"
	"strings"
	"testing"

	"postrider/internal/host/agenthost"
	"postrider/internal/setup"
	"postrider/internal/trait"
)

func TestDeclarationNeedsAKnownVersion(t *testing.T) {
	t.Parallel()
	for meta, want := range map[string]string{
		`null`:                      "must be an object with a version",
		`{"version":"1"}`:           "must be an object with a version",
		`{"version":2,"agents":42}`: "protocol version 2",

		`{"version":1,"schedules":[{"mode":"listen"}]}`:              "must be one of start, overlap,",
		`{"version":1,"schedules":[{"run":"{start}"}]}`:              "is reserved",
		`{"version":1,"subscriptions":[{"mode":"start","run":"r"}]}`: "excludes a run",
	} {
		if _, err := parseDeclaration([]byte(meta), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", meta, err, want)
		}
	}
}

// agentOf returns an agent of an app that has no process.
func agentOf(d *Declaration, name string) *hostedAgent {
	a := &App{loading: make(chan struct{}, 1), current: generation{Declaration: d}}
	a.pool = &pool{Shared: agenthost.NewShared("app", "true", "true", agenthost.ExecOptions{}, nil), app: a}
	return &hostedAgent{a, name}
}

func TestReadingTraitsAllocatesNothing(t *testing.T) {
	lamp := agentOf(&Declaration{Agents: []Agent{{Name: "lamp", Concurrent: true, Devices: &Devices{setup: &setup.Devices{}}}}}, "lamp")

	var s trait.Set
	if n := testing.AllocsPerRun(100, func() { s = trait.Of(lamp) }); n != 0 || s.Batcher == nil || s.Devices == nil {
		t.Errorf("%v allocations for %+v", n, s)
	}
}

func TestAgentIsNotPureWhileItsDeclarationMayBeOutdated(t *testing.T) {
	t.Parallel()
	declared := &Declaration{Agents: []Agent{{Name: "light", Pure: true}}}
	light := agentOf(declared, "light")
	a := light.app

	var whileLoading bool
	if err := a.whileLoading(t.Context(), func() error { whileLoading = light.Traits().Pure; return nil }); err != nil {
		t.Fatal(err)
	}
	if whileLoading || !light.Traits().Pure {
		t.Errorf("pure during a reload: %t, and after it: %t", whileLoading, light.Traits().Pure)
	}

	a.wanted++
	if light.Traits().Pure {
		t.Error("the agent is pure after newer code has taken a step")
	}
}

func FuzzParseDeclaration(f *testing.F) {
	f.Add(`{"version":1,"agents":[{"name":"a"}],"subscriptions":[{"filter":"x/+","agent":"a","run":"{1}"}],
		"schedules":[{"spec":"@every 1m","agent":"a","run":"r"}]}`, `{"name":"pay","_meta":{"postrider/approve":true}}`)

	f.Fuzz(func(t *testing.T, meta, tool string) {
		d, err := parseDeclaration([]byte(meta), []json.RawMessage{[]byte(tool)})
		if err != nil {
			return
		}
		if name := d.Tools[0].Name; checkToolName(name) != nil || d.tool(name) == nil {
			t.Errorf("the tool %q was accepted, but is invalid or cannot be found", name)
		}
		if changes := d.Changes(d.Layout); changes != "" {
			t.Errorf("the layout differs from itself: %s", changes)
		}
	})
}

func TestConnectDeclarations(t *testing.T) {
	for connects, want := range map[string]string{
		`{"agent":"a"},{"agent":"a","run":"a"}`:           "agent b, added connect a/a.",
		`{"agent":"a","run":"*"},{"agent":"b","run":"*"}`: "added connect a/*, added connect b/*.",
		`{"agent":"c"}`:                         "no such agent",
		`{"agent":"a","run":"{1}"}`:             "contains braces",
		`{"agent":"a","run":"~node"}`:           "reserved",
		`{"agent":"a"},{"agent":"b","run":"a"}`: "belongs to one agent",
	} {
		var got string
		meta := `{"version":1,"agents":[{"name":"a"},{"name":"b"}],"connects":[` + connects + `]}`
		if d, err := parseDeclaration([]byte(meta), nil); err != nil {
			got = err.Error()
		} else {
			got = Layout{}.Changes(d.Layout) + "."
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", connects, got, want)
		}
	}
}

func TestSubscriptionOptions(t *testing.T) {
	const rule = `{"filter":"x","agent":"a"`
	for options, want := range map[string]string{
		`"latest":false,"retained":null`:  "added subscription x=a.",
		`"retained":false`:                "added retained (never) for x=a.",
		`"retained":true},` + rule:        "agent a, added subscription x=a, added retained (default and always) for x=a.",
		`"max_age_ms":1500,"latest":true`: "added maximum age 1.5s for x=a, added latest for x=a.",
		`"max_age_ms":0`:                  "max_age_ms must be between 1 and",
		`"max_age_ms":9223372036855`:      "max_age_ms must be between 1 and",
		`"retained":"yes"`:                "retained must not be a JSON string",
	} {
		var got string
		meta := `{"version":1,"agents":[{"name":"a"}],"subscriptions":[` + rule + "," + options + `}]}`
		if d, err := parseDeclaration([]byte(meta), nil); err != nil {
			got = err.Error()
		} else {
			got = Layout{}.Changes(d.Layout) + "."
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", options, got, want)
		}
	}
}
