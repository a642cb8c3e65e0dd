package cli

import (
	"bytes"
	"cmp"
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
		if inputs == nil && a.IsWorkflow() { // the app does not say whether it takes data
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

// arguments returns the arguments of the command that sends the input.
func (e exampleSend) arguments() string {
	args := "send " + e.agent + " run-1"
	if e.Type != "" {
		args += " --type " + shellQuote(e.Type)
	}

	var data bytes.Buffer
	if e.lacksData() {
		args += " --data JSON"
	} else if json.Compact(&data, e.Example) == nil {
		args += " --data " + shellQuote(data.String())
	}
	return args
}

// logBanner ends the start of dev with the console's URL, which may be "", and a command to try. That command sends an
// input, if possible one that works as it stands.
func (a *app) logBanner(console string, examples []exampleSend) {
	message, args := "to see the node's agents and topics, run this command in another terminal", "status"
	if len(examples) > 0 {
		e := examples[max(slices.IndexFunc(examples, func(e exampleSend) bool { return !e.lacksData() }), 0)]
		message, args = "to send an input, run this command in another terminal", e.arguments()
		if e.lacksData() {
			message += ", with your data for JSON"
		}
	}
	if a.db != "postrider.db" {
		args += " --db " + shellQuote(a.db)
	}

	//nolint:sloglint // the message is one of three constants
	a.Log.Info(message, "console", cmp.Or(console, "off"), "command", programName()+" "+args)
}
