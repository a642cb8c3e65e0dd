package console

import (
	"context"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/cli/bench"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
)

// A page reads the journal before the timers, and a step in between can consume or cancel one.
func TestTimerThatANewerStepHasEndedIsNotReportedAsDropped(t *testing.T) {
	t.Parallel()
	const sleeping = `{"postrider_journal":1,"journal":[{"step":1,"tag":"s1","kind":"start","ops":["sleep"]}]}`
	n, err := bench.Open(t.Context(), filepath.Join(t.TempDir(), "node.db"), sqlite.Options{})
	benchtest.Must(t, err)
	t.Cleanup(func() { benchtest.Must(t, n.Store.Close()) })
	benchtest.StepRate(t, n, agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		events := []agent.Event{{Type: "counted", Data: []byte("1")}} // StepRate counts the steps that have one
		return agent.Effects{State: []byte(sleeping), Events: events}, nil
	}), 1, 2)

	var tenant string
	benchtest.Must(t, n.Store.Get(t.Context(), "SELECT tenant FROM run", nil, &tenant))
	d, err := query.Show(t.Context(), n.Store, tenant, "run-0")
	benchtest.Must(t, err)
	o := openOptions()
	o.Node = &Node{Name: "n1", Store: n.Store}

	for step, want := range map[int64]bool{1: false, 2: true} {
		d.Step = step
		w, err := New(o).readWorkflow(t.Context(), httptest.NewRequest("GET", "/", nil), &d)
		benchtest.Must(t, err)
		if page := rendered(w.summary()); strings.Contains(page, "timer was dropped") != want {
			t.Errorf("the journal of step %d is shown as %s", step, page)
		}
	}
}
