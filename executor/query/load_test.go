package query

import (
	"slices"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestLoadCountsEachRunAndInputOnce(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	insertRuns(t, store, `SELECT 'd', column1, 'a', column2 FROM (VALUES ('ready', 'ready'), ('timer-due', 'waiting'), ('retry-due', 'waiting'),
		('timer-later', 'waiting'), ('retry-later', 'waiting'), ('in-flight', 'running'), ('in-flight-too', 'running'), ('isolated', 'running'),
		('u1', 'unhosted'), ('u2', 'unhosted'), ('u3', 'unhosted'), ('paused', 'paused'), ('idle', 'idle'), ('done', 'done'))`)
	const later = 1 << 60
	execute(t, store, `UPDATE run SET wake_us = iif(name LIKE '%later', ?, 1), last_error = iif(name LIKE 'retry%', 'failed', NULL),
		claim_alone = iif(name LIKE 'in-flight%', 0, NULL)`, int64(later))
	execute(t, store, `INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, data, run, due_us, consumed_branch, cancelled_branch, ended_us, outcome)
		SELECT 'd', 'r', 'a', 'i', 't', 's', 0, x'', * FROM (VALUES (1, 1, NULL, NULL, NULL, NULL), (NULL, 1, NULL, NULL, NULL, NULL),
		(1, ?1, NULL, NULL, NULL, NULL), (1, 1, 1, NULL, NULL, NULL), (1, ?1, NULL, 1, NULL, NULL), (1, 1, NULL, NULL, 1, 'dead'))`, int64(later))
	want := Load{Due: 2, Timers: 1, Ready: 4, Running: 2, Retrying: 1, Unhosted: 3}
	if got, err := ReadLoad(t.Context(), store); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestHostedAgentsIncludeRoutes(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	execute(t, store, "INSERT INTO agent (name, kind, hosted, first_us, last_us) VALUES ('moved', 'exec', 0, 0, 0), ('here', 'go', 1, 0, 0)")
	execute(t, store, "INSERT INTO route (agent, node, best_effort) VALUES ('moved', 'n2', 0), ('away', 'n3', 1)")
	want := []AgentInfo{{Name: "away", Route: "n3"}, {Name: "here", Kind: "go", Hosted: true}, {Name: "moved", Kind: "exec", Route: "n2"}}
	if got, err := HostedAgents(t.Context(), store); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestTenantsAreDistinctAndLimited(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	if got, err := Tenants(t.Context(), store, 10); err != nil || len(got) != 0 {
		t.Errorf("without runs: %q, %v", got, err)
	}
	insertRuns(t, store, "SELECT *, 'a', 'idle' FROM (VALUES ('c', 'r'), ('a', 'r'), ('a', 's'), ('b', 'r'))")
	for limit, want := range map[int][]string{2: {"a", "b"}, 10: {"a", "b", "c"}} {
		if got, err := Tenants(t.Context(), store, limit); err != nil || !slices.Equal(got, want) {
			t.Errorf("limit %d: got %q, %v; want %q", limit, got, err, want)
		}
	}
}
