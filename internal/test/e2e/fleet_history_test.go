//go:build faults && fleet

package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// historyEvent is an event without the values that a node chooses, such as its time. Branches are numbered along the history,
// and so is the parent in the data of postrider.branch.opened.
type historyEvent struct {
	LSN, Step, Branch       int
	Type, Correlation, Data string
}

// impliedHistory returns the visible history of a counter run after the actions, by the rules of docs/reference/wire-protocol.md.
func impliedHistory(actions []action) []historyEvent {
	history := []historyEvent{{LSN: 1, Type: "postrider.run.started", Correlation: actions[0].input, Data: `{"agent":"counter"}`}}
	for i, a := range actions {
		if a.input != "" {
			last := history[len(history)-1]
			history = append(history, historyEvent{last.LSN + 1, last.Step + 1, last.Branch, "counted", a.input, fmt.Sprintf(`{"n":%d}`, last.Step+1)})
			continue
		}
		history = history[:1+slices.IndexFunc(history, func(e historyEvent) bool { return e.Step == a.to })]
		fork := history[len(history)-1]
		history = append(history, historyEvent{fork.LSN + 1, a.to, fork.Branch + 1, "postrider.branch.opened", "",
			fmt.Sprintf(`{"parent":"%d","fork_step":%d,"fork_lsn":%d,"reason":"action %d"}`, fork.Branch, a.to, fork.LSN, i)})
	}
	return history
}

// storedHistories returns all rows of postrider.events by tenant/node/run.
func (f *loadedFleet) storedHistories() (map[string][]historyEvent, error) {
	rows, err := f.sink.TryRows(`SELECT concat_ws('/', tenant, node, run), lsn, step, branch, type, correlation, data FROM postrider.events ORDER BY 1, lsn`)
	histories, branches := map[string][]historyEvent{}, map[string][]string{}
	for _, row := range rows {
		c := strings.SplitN(row, "|", 7)
		run, e := c[0], historyEvent{Type: c[4], Correlation: c[5], Data: c[6]}
		e.LSN, _ = strconv.Atoi(c[1])
		e.Step, _ = strconv.Atoi(c[2])
		if !slices.Contains(branches[run], c[3]) {
			branches[run] = append(branches[run], c[3])
		}
		if e.Branch = slices.Index(branches[run], c[3]); e.Branch > 0 {
			e.Data = strings.Replace(e.Data, branches[run][e.Branch-1], strconv.Itoa(e.Branch-1), 1)
		}
		histories[run] = append(histories[run], e)
	}
	return histories, err
}

// compareHistories returns the first difference between PostgreSQL and the history that the actions imply.
func (f *loadedFleet) compareHistories() error {
	stored, err := f.storedHistories()
	if err != nil {
		return err
	}
	if len(stored) != len(f.runs) {
		return fmt.Errorf("%d runs are stored, want %d", len(stored), len(f.runs))
	}
	for _, r := range f.runs {
		got, want := stored["default/"+r.nodeName+"/"+r.name], impliedHistory(r.given())
		for i := range min(len(got), len(want)) {
			if got[i] != want[i] {
				return fmt.Errorf("run %s of %s has %+v, want %+v", r.name, r.nodeName, got[i], want[i])
			}
		}
		if len(got) != len(want) {
			return fmt.Errorf("run %s of %s has %d events, want %d", r.name, r.nodeName, len(got), len(want))
		}
	}
	return nil
}
