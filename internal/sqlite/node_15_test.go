package sqlite

import (
	"fmt"
	"strings"
	"testing"
)

// oldTexts are rows of version 14, each with the values that its new columns must get.
var oldTexts = []struct {
	insert, query string
	want          map[string]string
}{
	{
		`INSERT INTO run (id, tenant, name, agent, live, gens, status, continues, created_us, updated_us, last_error)
			VALUES (%[1]d, 't', %[1]d, 'a', 0, 0, 'paused', 7, 0, 0, '%[2]s')`,
		"SELECT quote(last_error_code) FROM run WHERE id = ?",
		map[string]string{
			"agent a, step 2 of default/r: invalid effects: events[0]: too large":             "'refused_reply'",
			"agent a, step default/r/B/2/7: invalid effects: unknown field":                   "'refused_reply'",
			"agent a, step default/r/B/2/7: POST to [::1]:80: invalid reply: no body":         "'refused_reply'",
			"agent a, step default/r/B/2/7: POST to [::1]:80: status 500: invalid reply: 1":   "NULL",
			"agent a, step default/r/B/2/7: the process exited: OSError: invalid reply: 0x83": "NULL",
			"agent says retryable: invalid reply: the meter sent 0x83":                        "NULL",
			"agent says busy: later":         "'busy'",
			"agent says broken: old code":    "'broken'",
			"7 steps in a row without input": "'loop'",
			"8 steps in a row without input": "NULL",
			"cancelled the order":            "NULL",
		},
	},
	{
		`INSERT INTO inbox (id, tenant, run_name, agent, input_id, type, source, arrived_us, due_us, ended_us, outcome, data, reason)
			VALUES (%d, 't', 'r', 'a', 'i', 'start', 's', 0, 0, 0, 'dead', x'31', '%s')`,
		"SELECT concat_ws(' ', quote(reason_code), quote(answered), quote(repeats)) FROM inbox WHERE id = ?",
		map[string]string{
			"expired": "NULL NULL NULL",
			"agent says terminal: no; its sender was told that it has failed": "'terminal' 1 NULL",
			"[+12 similar, deleted for --max-disk] no":                        "NULL NULL 12",
			"conflict; the run''s agent is no longer hosted, and postrider doctor shows how to keep or replace its runs": "" +
				"'former_owner' NULL NULL",
		},
	},
	{
		`INSERT INTO inbox (id, tenant, run_name, agent, input_id, type, source, arrived_us, due_us, ended_us, outcome, data, reason)
			VALUES (%d, 't', 'r', 'a', 'i', 'reply', 's', 0, 0, 0, 'dropped', x'31', '%s')`,
		"SELECT quote(reason_code) FROM inbox WHERE id = ?",
		map[string]string{"its run no longer waits for this answer": "'unneeded_answer'", "by an operator": "NULL"},
	},
	{
		"INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us, last_error) VALUES (%d, 1, 'poison', 3, 0, 0, '%s')",
		"SELECT quote(answered) FROM dead WHERE branch = ?",
		map[string]string{"refused; its sender was told that it has failed": "1", "refused": "NULL"},
	},
	{
		"INSERT INTO audit (id, at_us, action, subject, detail) VALUES (%d, 0, 'pause', 's', '%s')",
		"SELECT quote(operator) || ' ' || quote(detail) FROM audit WHERE id = ?",
		map[string]string{
			"by alice\nwhy":         "'alice' 'why'",
			"by jörg@plant\n":       "'jörg@plant' NULL",
			"by alice\nby bob\nwhy": "'alice' 'by bob\nwhy'",
			"by alice":              "NULL 'by alice'",
			"by the way\nwhy":       "NULL 'by the way\nwhy'",
			"by \nwhy":              "NULL 'by \nwhy'",
			"By alice\nwhy":         "NULL 'By alice\nwhy'",
		},
	},
	{
		`INSERT INTO run (id, tenant, name, agent, live, gens, status, created_us, updated_us)
			VALUES (%[1]d, 't', %[1]d, 'a', 0, 0, 'idle', 0, 0);
		INSERT INTO setup VALUES ('failure %[1]d', '', CAST('%[2]s' AS BLOB))`,
		"SELECT quote((SELECT concat_ws(' ', failure, ask) FROM postrider_wait WHERE run = ?))",
		map[string]string{
			`{"Text":"\u003cno\u003e","Summary":"s","Ask":""}`: "'<no>'",
			`{"Text":"no","Summary":"s","Ask":"7"}`:            "'no 7'",
			`{"Text":"dama`:                                    "NULL",
		},
	},
}

func TestUpgradeGivesOldTextsTheirColumns(t *testing.T) {
	t.Parallel()
	type check struct{ query, text, want string }
	var inserts []string
	var checks []check // the index is the row's ID
	for _, table := range oldTexts {
		for text, want := range table.want {
			inserts = append(inserts, fmt.Sprintf(table.insert, len(checks), text))
			checks = append(checks, check{table.query, text, want})
		}
	}
	path := newPath(t)
	oldFile(t, path, "node", 14, false)
	withSQL(strings.Join(inserts, ";"))(t, path)

	for _, o := range []Options{{ReadOnly: true}, {}} {
		s, err := openNode(t, path, o)
		if err != nil {
			t.Fatal(err)
		}
		for id, c := range checks {
			var got string
			if err := s.Get(t.Context(), c.query, []any{id}, &got); err != nil || got != c.want {
				t.Errorf("read-only %t: %q gives %s, %v; want %s", o.ReadOnly, c.text, got, err, c.want)
			}
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// The upgrade would fail at the damaged pages if it read or copied one of these tables.
func TestUpgradeFromVersion14LeavesTheLargeTablesAlone(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	oldFile(t, path, "node", 14, false)
	withSQL(tenPagesOfRecords,
		`INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, consumed_branch, data)
			SELECT 't', 'r', 'a', lsn, 't', 's', 0, 0, 99, data FROM outbox`,
		`INSERT INTO checkpoint (branch, step, next, lsn, event_lsn, bytes, started_us, committed_us, codec, state)
			SELECT 99, lsn, 'wait', 0, 0, 0, 0, 0, 1, data FROM outbox`,
		`INSERT INTO call (ulid, run, branch, step, call_id, tool, status, finished, needs_approval, repeat_risk, next_us,
				replay_us, reported_step, created_us, updated_us, correlation, trace, outcome, error, args)
			SELECT lsn, 99, 99, 1, 'c', 't', 'done', 1, 0, 0, 0, 0, 0, 0, 0, '', '', 'ok', '', data FROM outbox`)(t, path)
	for _, table := range []string{"outbox", "inbox", "checkpoint", "call"} {
		zeroLeaf(t, path, table)
	}

	s, err := openNode(t, path, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

func TestUpgradeKeepsThePendingLocksOfOperators(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	oldFile(t, path, "node", 14, false)
	withSQL(`INSERT INTO inbox (tenant, run_name, agent, arrived_us, due_us, data, input_id, type, source, consumed_branch)
		SELECT 't', 'r', 'a', 0, 0, x'31', * FROM (VALUES
			('a', 'hold', 'cli', NULL), ('b', 'release', 'console', NULL), ('c', 'hold', 'go', NULL),
			('d', 'hold', 'http', NULL), ('e', 'release', '/button', NULL), ('f', 'unlock', 'http', NULL),
			('g', 'hold', 'cli', 1))`)(t, path)

	for _, o := range []Options{{ReadOnly: true}, {}} {
		s, err := openNode(t, path, o)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		err = s.Get(t.Context(), "SELECT group_concat(input_id, '' ORDER BY id) FROM inbox WHERE operator = ''", nil, &got)
		if err != nil || got != "abcd" {
			t.Errorf("read-only %t: the operator's inputs are %q, %v; want abcd", o.ReadOnly, got, err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}
