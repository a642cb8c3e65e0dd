package doctor

import (
	"fmt"
	"slices"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/app"
	"postrider/internal/record/ingress"
)

// checkRunNames reports the subscriptions and schedules that give the same runs to different agents.
func checkRunNames(sources []ingress.RunSource) (findings []Finding) {
	const check = "run names"
	for _, shared := range ingress.SharedRuns(sources) {
		findings = append(findings, Finding{check, StateWarn,
			fmt.Sprintf("'%s' and '%s' give the same run names to two agents, so the inputs for one become dead letters",
				shared.First, shared.Second), shared.Remedy()})
	}

	if len(findings) == 0 && len(sources) > 0 {
		return []Finding{{check, StateOK, "the subscriptions and schedules give each agent its own runs", ""}}
	}
	return findings
}

// suggestUnattended reports the agents that have subscriptions, and for which nobody has chosen what a failure does.
func suggestUnattended(d Options, apps *app.Set) (findings []Finding) {
	subscribes := map[string]bool{}
	for _, r := range d.Messaging.Subscriptions {
		subscribes[r.Agent] = true
	}
	for _, r := range apps.Plan().Subscriptions {
		subscribes[r.Agent] = true
	}

	suggest := func(name, hint string) {
		if subscribes[name] && !slices.Contains(d.Unattended, name) {
			findings = append(findings, Finding{"unattended", StateWarn,
				"agent " + name + " has subscriptions, and a failure can hold up its timers and calls until an operator acts", hint})
		}
	}

	const declare = "if it drives a device, declare it with unattended=True or { unattended: true }; otherwise declare false"
	for _, a := range apps.Apps {
		for _, declared := range a.Declaration().Agents {
			switch {
			case declared.Unattended != nil || slices.Contains(d.Unattended, declared.Name):
			case !declared.IsWorkflow():
				suggest(declared.Name, declare)
			case a.Declaration().SkipsStarts(declared.Name):
				findings = append(findings, Finding{"unattended", StateWarn,
					"a paused run of workflow " + declared.Name + " stops its later starts until an operator acts", declare})
			}
		}
	}
	if !d.Given("on-exhausted") || d.Steps.DeadLetter { // which does not cover calls
		for _, name := range cmdkit.SpecNames(d.AgentSpecs) {
			suggest(name, "if it drives a device, add --unattended "+name+"; otherwise add --on-exhausted pause")
		}
	}
	return findings
}
