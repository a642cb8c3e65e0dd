package app

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestDevicesGetTheRunsOfTheirConnects(t *testing.T) {
	t.Parallel()
	const runs = `"runs":["lamp-Living Room","lamp-Hall"]`
	for devices, want := range map[string]string{
		`{"rest":"OFF","field":"state","lock":true}`: `{` + runs + `,"rest":"OFF"}`,
		`{"rest":null,"field":null,"lock":true}`:     `{` + runs + `}`,
		`{"rest":false,"lock":true}`:                 `{` + runs + `,"rest":false}`,
		`null`:                                       `null`,
	} {
		d, err := parseDeclaration([]byte(`{"version":1,"agents":[{"name":"lamp","devices":`+devices+`},{"name":"b"}],
			"connects":[{"agent":"lamp","run":"lamp-Living Room"},{"agent":"b"},{"agent":"lamp","run":"lamp-Hall"}]}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := new(App).completeDevices(d.Layout); err != nil {
			t.Fatal(err)
		}

		if got, _ := json.Marshal(agentOf(d, "lamp").Traits().Devices); string(got) != want {
			t.Errorf("%s: got %s, want %s", devices, got, want)
		}
	}
}

func TestDevicesWithoutLocksAreRefused(t *testing.T) {
	t.Parallel()
	d, _ := parseDeclaration([]byte(`{"version":1,"agents":[{"name":"lamp","devices":{"rest":false}}]}`), nil)
	err := new(App).completeDevices(d.Layout)
	if err == nil || !strings.Contains(err.Error(), `"lock": true`) {
		t.Errorf("got %v, want an error that names the field", err)
	}
}

func TestRivalsNeedTheSameTopicAndAKnownField(t *testing.T) {
	t.Parallel()
	for fields, want := range map[[2]string]int{
		{`"state"`, `"state"`}:      1,
		{`""`, `""`}:                1,
		{`"state"`, `"brightness"`}: 0,
		{`null`, `null`}:            0,
	} {
		d, err := parseDeclaration([]byte(`{"version":1,
			"agents":[{"name":"a","devices":{"lock":true,"field":`+fields[0]+`}},
				{"name":"b","devices":{"lock":true,"field":`+fields[1]+`}},{"name":"c"}],
			"subscriptions":[{"filter":"x/1","agent":"a","run":"a-1"},{"filter":"x/1","agent":"b","run":"b-1"},
				{"filter":"x/2","agent":"b","run":"b-2"},{"filter":"x/2","agent":"a","run":"a-2"},
				{"filter":"x/1","agent":"c","run":"c"}]}`), nil)
		if err != nil {
			t.Fatal(err)
		}

		for _, set := range []*Set{
			{Apps: []*App{{current: generation{Declaration: d}}}},
			{o: Options{Builtin: Builtin{Declaration: *d}}},
		} {
			if got := set.Rivals(); len(got) != want {
				t.Errorf("%v: got %q, want %d warnings", fields, got, want)
			}
		}
	}
}
