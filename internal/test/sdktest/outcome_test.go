//go:build sdk

package sdktest

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"postrider/internal/record"
)

// outcome is what a scenario has caused, in a Sim or on a node.
type outcome struct {
	Runs     map[string]runOutcome // those that have taken a step
	Events   [][]any               // run, type and data
	Messages [][]any               // topic and payload
	Dead     [][]any               // run and type
	Log      []string
}

type runOutcome struct {
	Status string
	State  object
}

// outcomes has the outcome of each scenario.
type outcomes map[string]outcome

// simulate runs the scenarios in the Sim of each language.
func simulate(t *testing.T) map[string]outcomes {
	simulations := map[string]outcomes{}
	for language, command := range map[string]string{
		python.name:     ".ci/python/venv/bin/pytest -q -p no:cacheprovider sdk/python/tests/test_scenarios.py",
		javascript.name: "node sdk/javascript/test/shared.test.js",
	} {
		path := filepath.Join(t.TempDir(), "outcomes")
		runTool(t, repository, "env", "SCENARIO_OUTCOMES="+path, "sh", "-c", command)
		text, err := os.ReadFile(path)
		must(t, err)

		var all outcomes
		for line := range bytes.Lines(text) {
			must(t, decode(line, &all))
		}
		simulations[language] = all
	}
	return simulations
}

func (s *scenario) outcome() outcome {
	o := outcome{Runs: map[string]runOutcome{}, Log: s.log()}
	for _, r := range s.runs() {
		if r.Status == "waiting" { // for a timer, which Sim does not distinguish
			r.Status = "idle"
		}
		if r.Step > 0 {
			o.Runs[r.Run] = runOutcome{r.Status, s.state(r.Run)}
		}

		events, messages := s.effects(r)
		for _, event := range events {
			o.Events = append(o.Events, append([]any{r.Run}, event.([]any)...))
		}
		for _, message := range messages {
			o.Messages = append(o.Messages, message.([]any))
		}
	}

	for _, letter := range s.deadLetters() {
		o.Dead = append(o.Dead, []any{letter.Run, letter.Type})
	}
	return o
}

// generatedSuffix is the part of a triggered run's name in which a node and a Sim differ.
var generatedSuffix = regexp.MustCompile(`(-\w+)?-\d{8}-\d{6}-\d+$`)

// parts groups an outcome by run and topic, because a node keeps no order between those.
func (o outcome) parts() map[string][]any {
	parts := map[string][]any{"the log": {slices.Sorted(slices.Values(o.Log))}}
	add := func(name string, item any) {
		name = generatedSuffix.ReplaceAllString(name, "")
		parts[name] = append(parts[name], item)
	}

	for name, r := range o.Runs {
		state := maps.Clone(r.State)
		delete(state, "postrider/types")
		if _, ok := state["postrider_journal"]; ok { // the entries have times and IDs
			state = object{"waiting": state["waiting"], "unread": state["unread"], "outcome": state["outcome"]}
			state["progress"] = r.State["progress"]
		}
		add("the run "+name, []any{r.Status, state})
	}

	for _, event := range o.Events {
		add("the events of "+record.RunName(fmt.Sprint(event[0])), event[1:])
	}
	for _, message := range o.Messages {
		add(fmt.Sprint("the messages on ", message[0]), message[1])
	}
	for _, letter := range o.Dead {
		add("the dead letters of "+record.RunName(fmt.Sprint(letter[0])), letter[1])
	}
	return parts
}

func (s *scenario) compare(language string, actual, simulated outcome) {
	onNode, inSim := actual.parts(), simulated.parts()
	all := maps.Clone(onNode)
	maps.Copy(all, inSim)

	for name := range all {
		if !sameJSON(onNode[name], inSim[name]) {
			s.t.Errorf("%s:\non the node: %.2000s\nin the %s Sim: %.2000s",
				name, fmt.Sprint(onNode[name]), language, fmt.Sprint(inSim[name]))
		}
	}
}
