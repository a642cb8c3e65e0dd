package app

import (
	"encoding/json"

	"postrider/internal/setup"
)

// DescribeSetup returns the kind "app", and the app's command without secrets.
func (h hostedAgent) DescribeSetup() (kind, source string) { return "app", h.app.source() }

// DescribeResults returns the tools whose results the agent handles.
func (h hostedAgent) DescribeResults() []string { return h.app.Declaration().agent(h.name).Results }

// DescribeWorkflow reports whether the agent is a workflow.
func (h hostedAgent) DescribeWorkflow() bool { return h.app.Declaration().agent(h.name).IsWorkflow() }

// CannotSkipUndo reports whether the agent is a workflow whose SDK does not know journal.TypeSkipUndo.
func (h hostedAgent) CannotSkipUndo() bool {
	declared := h.app.Declaration().agent(h.name)
	return declared.IsWorkflow() && !declared.SkipUndo
}

// DescribeDevices returns the agent's devices, or nil if it is not the agent of app.devices.
func (h hostedAgent) DescribeDevices() *setup.Devices {
	if d := h.app.Declaration().agent(h.name).Devices; d != nil {
		return &d.Devices
	}
	return nil
}

// DescribeFunction returns what the last declarations say about a tool, and the command of its app without secrets.
// failure is why that app cannot be loaded.
func (s *Set) DescribeFunction(name string) (source string, needsApproval, idempotent bool, failure error) {
	a, t := s.owner(name)
	if t == nil { // a reload has just removed it
		return "", false, false, nil
	}
	return a.source(), t.Approve, t.Idempotent, a.problem()
}

// ResultSchema returns the JSON Schema that an app declares for a function's result, or nil.
func (s *Set) ResultSchema(name string) json.RawMessage {
	if _, t := s.owner(name); t != nil {
		return t.ResultSchema
	}
	return nil
}

func (a *App) source() string {
	_, source := a.pool.DescribeSetup()
	return source
}
