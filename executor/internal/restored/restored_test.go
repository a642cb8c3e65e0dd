package restored

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/record/journal"
)

// The tests of package runner cover the decisions that read the database.

var restore = Restore{steadyUS: 1000, lastInput: 10}

func TestMarkOfAnInput(t *testing.T) {
	for name, c := range map[string]struct{ got, want int64 }{
		"no restore":                   {Restore{}.InputMark(1, 400, 0), 0},
		"in the backup":                {restore.InputMark(10, 400, 0), 600},
		"in the backup, due later":     {restore.InputMark(10, 5000, 0), 1},
		"in the backup, marked before": {restore.InputMark(10, 400, 900), 900},
		"new":                          {restore.InputMark(11, 400, 0), 0},
		"new, with a marked cause":     {restore.InputMark(11, 400, 7), 7},
		"short delay":                  {Delayed(600, 100), 500},
		"long delay":                   {Delayed(600, 700), 0},
		"due in the past":              {Delayed(0, -100), 0},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %d, want %d", name, c.got, c.want)
		}
	}
}

// workflowState returns a journal that starts with the parallel calls s1.0 and s1.1. Entry n has the step n.
func workflowState(later ...string) []byte {
	entries := append([]string{`"kind":"start","ops":["call a","call b"]`}, later...)
	for i, fields := range entries {
		entries[i] = fmt.Sprintf(`{"step":%d,"tag":"s%[1]d",%s}`, i+1, fields)
	}
	return []byte(`{"postrider_journal":4,"journal":[` + strings.Join(entries, ",") + `]}`)
}

const cancelled = `"kind":"cancel"`

func result(id, status string) string {
	return fmt.Sprintf(`"kind":"result","op":%q,"status":%q,"ops":["call next"]`, id, status)
}

func TestNewStepsOfARestoredWorkflow(t *testing.T) {
	first, ok := []string{"s1.0"}, result("s1.0", "ok")
	dayLater := restore.steadyUS + redoPeriod.Microseconds()
	for name, c := range map[string]struct {
		step      Step
		state     []byte
		performed []string
		want      bool
	}{
		"resolved call":   {Step{}, workflowState(ok), nil, false},
		"retried call":    {Step{}, workflowState(ok), first, true},
		"failed retry":    {Step{}, workflowState(result("s1.0", "error")), first, false},
		"same branch":     {Step{}, workflowState(ok, result("s2.0", "error")), first, true},
		"parallel branch": {Step{}, workflowState(ok, result("s1.1", "ok")), first, false},
		"stopped":         {Step{}, workflowState(cancelled, ok), first, false},

		"device":        {Step{Unattended: true, InputSource: "mqtt:a"}, workflowState(), nil, true},
		"operator":      {Step{Unattended: true, InputSource: "cli"}, workflowState(), nil, false},
		"late operator": {Step{Unattended: true, InputSource: "cli", InputDueUS: dayLater}, workflowState(), nil, true},
		"undo":          {Step{Unattended: true}, workflowState(cancelled), nil, false},
		"undo of call":  {Step{Unattended: true}, workflowState(ok, cancelled), first, true},
	} {
		j, _ := journal.Parse(c.state)
		if got := restore.isNew(&c.step, &j, c.performed); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestStepsWhoseCallsMayBeRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		step Step
		want int64
	}{
		"attended":            {Step{InputRow: 11}, 0},
		"input of the backup": {Step{Unattended: true, InputRow: 10}, 0},
		"new input":           {Step{Unattended: true, InputRow: 11}, 5},
		"no input":            {Step{Unattended: true}, 5},
		"undo":                {Step{Unattended: true, Effects: agent.Effects{State: workflowState(cancelled)}}, 1},
	} {
		c.step.Number = 5
		if got := restore.repeatsUpTo(&c.step); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestUndosOfTheBackupsActions(t *testing.T) {
	s := Step{Workflow: true, Effects: agent.Effects{Calls: []agent.Call{{ID: "undo"}}}}
	for name, c := range map[string]struct {
		after []string // of equal items in the undo list
		want  bool
	}{
		"no undo":            {nil, false},
		"old action":         {[]string{"s1.0"}, true},
		"dropped entry":      {[]string{"s0.0"}, true},
		"new action":         {[]string{"s2.0"}, false},
		"old and new action": {[]string{"s1.0", "s2.0"}, false},
		"before its action":  {[]string{""}, false},
	} {
		j, _ := journal.Parse(workflowState(result("s1.0", "ok"), cancelled))
		for _, id := range c.after {
			j.Undo = append(j.Undo, journal.Undo{Field: "calls", After: id})
		}
		if got := slices.Contains(backupUndos(&s, &j, 1), "undo"); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestRiskLimitsAutomaticRetries(t *testing.T) {
	for risk, want := range map[int64][2]bool{NoRisk: {true, true}, RiskSameKey: {true, false}, RiskOtherKey: {}} {
		if got := [2]bool{MayRetry(risk, false), MayRetry(risk, true)}; got != want {
			t.Errorf("risk %d: got %v for a handler and an attended workflow, want %v", risk, got, want)
		}
	}
}
