package kind

import "postrider/agent"

// logSource says how a process wrote a line for the log.
type logSource int

const (
	fromStderr   logSource = iota
	fromStdout             // plain text
	fromLogField           // {"log": "text"}
)

// logLine logs a line from the process, within the rate limit. step is nil if the line was written between steps.
func (p *process) logLine(from logSource, step *agent.Step, text string) {
	if !p.logLimit.Allow(text, p.reportDropped) {
		return
	}

	log := p.log
	if step != nil {
		log = p.stepLog.With("agent", step.Agent, "tenant", step.Tenant, "run", step.Run, "step", step.Number)
	}
	switch from {
	case fromStderr:
		log.Info("agent stderr", "text", text)
	case fromStdout:
		log.Info("agent stdout", "text", text)
	case fromLogField:
		log.Info("agent log", "text", text)
	}
}

func (p *process) reportDropped(lines int, last string) {
	p.log.Warn("agent exceeded the log rate limit; lines dropped", "lines", lines, "last", last)
}
