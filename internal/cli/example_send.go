package cli

import (
	"bytes"
	"encoding/json"
	"slices"

	"postrider/internal/cli/cmdkit"
	hostapp "postrider/internal/host/app"
	"postrider/internal/record/journal"
)

// exampleSend is an input that dev can suggest.
type exampleSend struct {
	agent string
	hostapp.Input
}

// lacksData reports whether the user must write the data. It is never made up, because a step may act on it.
func (e exampleSend) lacksData() bool { return e.NeedsData && e.Example == nil }

// exampleSends lists the starts of the workflows, or else the inputs that the other agents accept.
func exampleSends(declared []hostapp.Agent, specs []string) []exampleSend {
	var starts, others []exampleSend
	for _, a := range declared {
		list, inputs := &others, a.Inputs
		if a.IsWorkflow() {
			list = &starts
		}
		if inputs == nil && a.IsWorkflow() { // an older SDK does not say whether it takes data
			inputs = []hostapp.Input{{Type: journal.Start, NeedsData: true}}
		} else if inputs == nil {
			inputs = []hostapp.Input{{}}
		}

		for _, in := range inputs {
			*list = append(*list, exampleSend{a.Name, in})
		}
	}

	for _, name := range cmdkit.SpecNames(specs) {
		others = append(others, exampleSend{agent: name})
	}
	if len(starts) > 0 {
		return starts
	}
	return others
}

// logExampleSend logs a command that sends an input, if possible one that works as it stands.
func (a *app) logExampleSend(declared []hostapp.Agent, specs []string) {
	examples := exampleSends(declared, specs)
	if len(examples) == 0 {
		return
	}
	e := examples[max(slices.IndexFunc(examples, func(e exampleSend) bool { return !e.lacksData() }), 0)]

	command := programName() + " send " + e.agent + " run-1"
	if e.Type != "" {
		command += " --type " + shellQuote(e.Type)
	}
	var data bytes.Buffer
	if e.lacksData() {
		command += " --data JSON"
	} else if json.Compact(&data, e.Example) == nil {
		command += " --data " + shellQuote(data.String())
	}
	if a.db != "postrider.db" {
		command += " --db " + shellQuote(a.db)
	}

	if e.lacksData() {
		a.Log.Info("to send an input, run this command in another terminal, with your data for JSON", "command", command)
		return
	}
	a.Log.Info("to send an input, run this command in another terminal", "command", command)
}
