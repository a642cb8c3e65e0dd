package app

import "encoding/json"

// DescribeSetup returns the kind "app", and the app's command without secrets.
func (h *hostedAgent) DescribeSetup() (kind, source string) { return "app", h.app.source() }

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
