package config

import (
	"maps"
	"slices"

	"postrider/internal/host/app"
	"postrider/internal/trait"
)

// BuiltinApp returns the app of this program as the apps of --app declare themselves.
func (s *Settings) BuiltinApp() app.Builtin {
	b := s.Builtin
	d := app.Builtin{
		Target:        b.Target,
		Subscriptions: b.Rules,
		Retained:      b.Retained,
		Skips:         b.Skips,
		Connects:      b.Connects,
	}

	for _, name := range slices.Sorted(maps.Keys(b.Agents)) {
		d.Agents = append(d.Agents, s.builtinAgent(name))
	}
	for _, name := range slices.Sorted(maps.Keys(b.Tools)) {
		t := app.Tool{
			Name:       name,
			Approve:    slices.Contains(b.Approve, name),
			Idempotent: slices.Contains(b.Idempotent, name),
		}
		d.Tools = append(d.Tools, t)
	}

	for _, schedule := range b.Schedules {
		d.Schedules = append(d.Schedules, app.Schedule(schedule))
	}
	return d
}

func (s *Settings) builtinAgent(name string) app.Agent {
	declared := trait.Of(s.Builtin.Agents[name])
	a := app.Agent{Name: name, Kind: "handler", Pure: declared.Pure, Unattended: new(declared.Unattended), Inputs: []app.Input{}}
	if declared.Workflow {
		a.Kind = "workflow"
	}
	if field, known := s.Builtin.ReportFields[name]; known {
		a.Devices = &app.Devices{Field: &field}
	}

	for _, in := range s.Builtin.Inputs[name] {
		a.Inputs = append(a.Inputs, app.Input(in))
	}
	return a
}

// RelayHint says how a separate relay gets the apps' subscriptions.
func (s *Settings) RelayHint() string {
	if len(s.Apps) == 0 {
		return "run postrider relay"
	}
	return "give the same --app to postrider relay"
}
