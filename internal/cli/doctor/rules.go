package doctor

import (
	"fmt"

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
