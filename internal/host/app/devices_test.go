package app

import (
	"encoding/json"
	"testing"
)

func TestDevicesAreDeclaredOrHaveTheSignatureOfTheOlderSDK(t *testing.T) {
	t.Parallel()
	const (
		traits = `"pure":true,"unattended":true,`
		runs   = `"runs":["lamp-Living Room","lamp-Hall"]`
	)
	for entry, want := range map[string]string{
		`"devices":{"rest":"OFF","field":"state","lock":true}`: `{` + runs + `,"rest":"OFF","lock":true}`,
		`"devices":{"rest":null,"field":null,"lock":true}`:     `{` + runs + `,"lock":true}`,
		`"devices":{"rest":false}`:                             `{` + runs + `,"rest":false}`,
		traits + `"inputs":[],"results":["*"]`:                 `{` + runs + `}`,

		traits + `"inputs":[{"type":"postrider.call.result"}],"results":["*"]`: `null`,
		traits + `"inputs":[],"results":[]`:                                    `null`,
		traits + `"results":["*"]`:                                             `null`,
		`"pure":true,"inputs":[],"results":["*"]`:                              `null`,
	} {
		d, err := parseDeclaration([]byte(`{"version":1,"agents":[{"name":"lamp","kind":"handler",`+entry+`},{"name":"b"}],
			"connects":[{"agent":"lamp","run":"lamp-Living Room"},{"agent":"b"},{"agent":"lamp","run":"lamp-Hall"}]}`), nil)
		if err != nil {
			t.Fatal(err)
		}

		if got, _ := json.Marshal(agentOf(d, "lamp").Traits().Devices); string(got) != want {
			t.Errorf("%s: got %s, want %s", entry, got, want)
		}
	}
}

// A class whose handlers take only topics, connects and the results of a tool named "*" lists no input either.
func TestUsersAgentIsNotTakenForDevicesOfTheOlderSDK(t *testing.T) {
	t.Parallel()
	for _, connects := range []string{``, `{"agent":"lamp"}`, `{"agent":"lamp","run":"lamp-1"},{"agent":"lamp","run":"*"}`} {
		d, err := parseDeclaration([]byte(`{"version":1,"connects":[`+connects+`],
			"agents":[{"name":"lamp","kind":"handler","pure":true,"unattended":true,"inputs":[],"results":["*"]}]}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		if d.Agents[0].Devices != nil {
			t.Errorf("with the connects [%s], the agent counts as devices", connects)
		}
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
			"agents":[{"name":"a","devices":{"field":`+fields[0]+`}},{"name":"b","devices":{"field":`+fields[1]+`}},{"name":"c"}],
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
