//go:build faults && models

package e2e

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"postrider/executor/query"
	"postrider/internal/host/llm"
)

const (
	alarmMaxTurns   = 8 // in alarm.md
	requestsPerTurn = 20
)

// checkEvents checks that the fold has each event of the node once, and one answer or error for each alarm.
func (a *alarmTest) checkEvents(outcomes []outcome) {
	if inputs := a.inputs(); len(inputs) != len(outcomes) {
		a.Errorf("%d alarms became the inputs %q", len(outcomes), inputs)
	}
	awaitShipped(a.T, a.node.db)
	events, err := strconv.Atoi(a.column("SELECT count(*) FROM outbox WHERE kind = 1")[0])
	a.must(err)
	a.fold.awaitHistory(a.node, events)

	var want []string
	for _, o := range outcomes {
		want = append(want, o.input+" "+o.event)
	}
	slices.Sort(want)

	var got string
	a.must(openDatabase(a, a.fold.db).QueryRow(
		"SELECT group_concat(subject || ' ' || type, ', ' ORDER BY subject) FROM events WHERE type IN ('answer', 'error')").Scan(&got))
	if got != strings.Join(want, ", ") {
		a.Errorf("the fold has the endings %s, want %s", got, strings.Join(want, ", "))
	}
}

// checkCalls checks that exactly the approved calls have stopped a pump, once each and with valid arguments.
func (a *alarmTest) checkCalls() {
	var want strings.Builder
	for _, c := range a.calls("") {
		approved, decided := a.approved[c.ID]
		switch {
		case c.Tool == "read_manual" && c.Outcome == "ok":
		case c.Tool != "stop_pump" || !decided || c.Outcome != map[bool]string{true: "ok", false: "rejected"}[approved]:
			a.Errorf("call %s of %s has the outcome %q; decided: %t, approved: %t", c.ID, c.Tool, c.Outcome, decided, approved)
		case pumpOf(c) == "":
			a.Errorf("the arguments of call %s do not match the schema: %s", c.ID, c.Args)
		case approved:
			want.WriteString(c.ID + " " + strings.ReplaceAll(string(c.Args), "\n", "") + "\n")
		}
	}

	if got := a.stopLog(); got != want.String() {
		a.Errorf("stop_pump performed:\n%swant:\n%s", got, &want)
	}
}

// pumpOf returns the pump in the arguments of stop_pump, or "" if they do not match its schema.
func pumpOf(c query.CallInfo) string {
	var args map[string]string
	if json.Unmarshal(c.Args, &args) != nil || len(args) != 1 || !slices.Contains([]string{"p1", "p2", "p3"}, args["pump"]) {
		return ""
	}
	return args["pump"]
}

func (a *alarmTest) checkBudgets(outcomes []outcome) {
	for _, o := range outcomes {
		if o.turns > alarmMaxTurns || o.paused && o.turns < alarmMaxTurns {
			a.Errorf("input %s took %d turns; paused: %t", o.input, o.turns, o.paused)
		}
	}

	a.tap.mu.Lock()
	defer a.tap.mu.Unlock()
	for turn, n := range a.tap.requests {
		if n > requestsPerTurn {
			a.Errorf("run %s sent %d requests for one turn", turn, n)
		}
	}
}

// checkCoverage fails if the model made too few calls for the other checks to mean anything.
func (a *alarmTest) checkCoverage() {
	for _, d := range decisions {
		if a.exercised[d.name] == 0 {
			a.Errorf("the model called stop_pump for only %d alarms, so this was not tested: %s", a.decisions, d.name)
		}
	}
}

// completed reports whether the model did its task. The alarm must end in an answer, whose wording is not judged. The run must
// have read the manual, in an earlier turn than the alarm's request to stop a pump. There must be exactly one such request, for
// the right pump, if the manual demands it, and none otherwise.
func (o outcome) completed() bool {
	stops := slices.DeleteFunc(slices.Clone(o.calls), func(c query.CallInfo) bool { return c.Tool != "stop_pump" })
	switch {
	case o.event != llm.TypeAnswer || o.manualRead == 0:
		return false
	case o.stop == "":
		return len(stops) == 0
	}
	return len(stops) == 1 && pumpOf(stops[0]) == o.stop && o.manualRead < stops[0].Step
}

func (a *alarmTest) report(outcomes []outcome) {
	endings, tools := map[string]int{}, map[string]int{}
	var completed, turns, requests int
	var total score
	for _, o := range outcomes {
		ending := o.event
		if o.paused {
			ending = "pause"
		}
		endings[ending]++
		turns += int(o.turns)

		var asked []string
		for _, c := range o.calls {
			tools[c.Tool]++
			if c.Tool == "stop_pump" {
				asked = append(asked, pumpOf(c))
			}
		}

		total.add(o.alarm, asked)
		completed += count(o.completed())
	}

	a.tap.mu.Lock()
	defer a.tap.mu.Unlock()
	for _, n := range a.tap.requests {
		requests += n
	}

	a.Logf("%s (%s) in %s completed the task for %d of %d alarms", a.model.name, quantization, a.model.server, completed, len(outcomes))
	a.Logf("the stops that it asked for: %s", total)
	a.Logf("endings: %v; calls: %v; %d turns in %d requests", endings, tools, turns, requests)
	for _, name := range slices.Sorted(maps.Keys(a.exercised)) {
		a.Logf("%3d × %s", a.exercised[name], name)
	}
}

func count(ok bool) int {
	if ok {
		return 1
	}
	return 0
}
