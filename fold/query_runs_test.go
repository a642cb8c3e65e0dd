package fold

import (
	"fmt"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

func ofType(name string) func(*record.Record) { return func(r *record.Record) { r.Type = name } }

// listRuns reads all pages, and formats each run with format.
func listRuns(t *testing.T, f *Fold, q RunFilter, limit int, format func(RunInfo) string) string {
	t.Helper()
	var all []string
	for after := (*RunInfo)(nil); ; {
		list, err := f.Runs(t.Context(), q, after, limit)
		if err != nil || len(list) > limit || len(all) > 100 {
			t.Fatalf("%d runs after %q: %v", len(list), all, err)
		}
		for i, r := range list {
			all, after = append(all, format(r)), &list[i]
		}
		if len(list) < limit {
			return strings.Join(all, ", ")
		}
	}
}

func runSummary(r RunInfo) string {
	return fmt.Sprintf("%s %s %d@%d %v %d", r.Run, r.Status, r.Events, max(r.LastEvent.UnixMicro()-1e15, 0), r.Missing, r.Parked)
}

func TestRunsAreFilteredAtEveryPageSize(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, run("b1")), ev("B", 1, 0, run("a")), ev("C", 1, 0, run("b1"), onNode("acme", "n2")),
		ev("D", 1, 0, run("b0"), onNode("zoo", "n2")), ev("E", 1, 0, run("c")), opened("F", "A", 1, 1, run("b1"), gen(2, 1)))
	for filter, want := range map[RunFilter]string{
		{}:                             "acme/a/n1, acme/b1/n1, acme/b1/n2, acme/c/n1, zoo/b0/n2",
		{Tenant: "acme"}:               "acme/a/n1, acme/b1/n1, acme/b1/n2, acme/c/n1",
		{Tenant: "acme", Prefix: "b"}:  "acme/b1/n1, acme/b1/n2",
		{Prefix: "b"}:                  "acme/b1/n1, acme/b1/n2, zoo/b0/n2",
		{Node: "n2"}:                   "acme/b1/n2, zoo/b0/n2",
		{Node: "n2", Tenant: "zoo"}:    "zoo/b0/n2",
		{Node: "n1", Prefix: "c"}:      "acme/c/n1",
		{Node: "none", Tenant: "acme"}: "",
	} {
		for _, limit := range []int{1, 2, 100} {
			if got := listRuns(t, f, filter, limit, func(r RunInfo) string { return r.Tenant + "/" + r.Run + "/" + r.Node }); got != want {
				t.Errorf("%+v in pages of %d: got %s, want %s", filter, limit, got, want)
			}
		}
	}
}

func TestRunsSummarizeTheVisibleHistory(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, run("done")), ev("A", 2, 1, run("done"), ofType(record.TypeRunDone)), opened("B", "A", 2, 2, run("done"), gen(2, 1)),
		ev("C", 1, 0, run("gap")), ev("C", 3, 2, run("gap")), ev("C", 4, 3, run("gap")),
		ev("D", 5, 4, run("headless")),
		ev("E", 1, 0, run("paused")), ev("E", 2, 1, run("paused"), ofType(record.TypeRunPaused)),
		ev("E", 3, 2, run("paused"), ofType(record.CallEventPrefix+"done")),
		ev("E", 4, 3, run("paused"), ofType(record.TypeAgentFailure)),
		ev("F", 1, 0, run("rewound")), ev("F", 2, 1, run("rewound")), ev("F", 3, 2, run("rewound"), ofType(record.TypeRunFailed)),
		opened("G", "F", 1, 1, run("rewound"), gen(2, 1)))
	want := "done done 3@3 false 0, gap open 1@1 true 2, headless unknown 0@0 true 1, paused paused 4@4 false 0, rewound open 2@2 false 0"
	if got := listRuns(t, f, RunFilter{}, 100, runSummary); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if nodes, _, err := f.Nodes(t.Context(), "", 10); err != nil || nodes[0].IncompleteRuns != 2 || nodes[0].Parked != 3 {
		t.Errorf("%+v, %v", nodes, err)
	}
}

func TestRunThatARestoreDiscardedIsNotListedAsLive(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, func(r *record.Record) { r.DB = monitoredDB }))
	for _, step := range []struct {
		message Arrived
		want    string
	}{
		{birthMessage(control.Birth{Node: "n1", DB: monitoredDB, Epoch: 2, BackupEpoch: 1, Online: true}), "r1 undecided 1@1 false 0"},
		{headsMessage("r1", control.Heads{Node: "n1", DB: monitoredDB, Epoch: 2, Seq: 1}), "r1 discarded 0@0 false 0"},
	} {
		applyMessages(t, f, step.message)
		if got := listRuns(t, f, RunFilter{}, 100, runSummary); got != step.want {
			t.Errorf("got %s, want %s", got, step.want)
		}
	}
}
