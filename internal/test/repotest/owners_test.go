package repotest

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	writesTable = regexp.MustCompile(`(?i)\b(UPDATE|INTO|DELETE)(?:\s+OR\s+\w+|\s+FROM)?\s+(?:main\.)?(\w+)`)
	setClause   = regexp.MustCompile(`(?is)^[\w\s]*?\bSET\b(.*?)\bWHERE\b`)
	subquery    = regexp.MustCompile(`(?i)\(\s*SELECT\b[^()]*\)`)
	assignment  = regexp.MustCompile(`([\w)]+)\s*=`)
)

// writes returns how the SQL in a string literal changes a table: INTO, DELETE, the columns that an update sets, or UPDATE
// if the literal does not show them all.
func writes(table, literal string) (found []string) {
	literal = subquery.ReplaceAllString(literal, "")
	for _, at := range writesTable.FindAllStringSubmatchIndex(literal, -1) {
		if !strings.EqualFold(literal[at[4]:at[5]], table) {
			continue
		}

		set := setClause.FindStringSubmatch(literal[at[1]:])
		if set == nil {
			found = append(found, strings.ToUpper(literal[at[2]:at[3]]))
			continue
		}
		for _, column := range assignment.FindAllStringSubmatch(set[1], -1) {
			found = append(found, column[1])
		}
	}
	return found
}

// checkWriters fails for a write to a node's table outside the owner's package. exceptions lists the permitted writes
// for each prefix of a path.
func checkWriters(t *testing.T, table, owner string, exceptions map[string]string) {
	own := 0
	inspectProduct(t, func(file string, line int, n ast.Node) {
		literal, ok := n.(*ast.BasicLit)
		if !ok || strings.HasPrefix(file, "fold/") { // a fold has its own tables
			return
		}

		found := writes(table, literal.Value)
		for prefix, permitted := range exceptions {
			if strings.HasPrefix(file, prefix) {
				found = slices.DeleteFunc(found, func(w string) bool { return slices.Contains(strings.Fields(permitted), w) })
			}
		}

		if strings.HasPrefix(file, owner+"/") {
			own += len(found)
		} else if len(found) > 0 {
			t.Errorf("%s:%d must call package %s instead of writing table %s: %s", file, line, owner, table, found)
		}
	})
	if own == 0 {
		t.Errorf("found no statement in %s", owner)
	}
}

func TestOnlyRunstateWritesARunsState(t *testing.T) {
	t.Parallel()
	checkWriters(t, "run", "executor/internal/runstate", map[string]string{
		"": "DELETE gens live oldest original_name replay_us", // not part of the state machine
	})
}

func TestOnlyInputstateWritesTheInbox(t *testing.T) {
	t.Parallel()
	const inbox, retention = "executor/internal/inbox/", "executor/internal/retention/"
	checkWriters(t, "inbox", "executor/internal/inputstate", map[string]string{
		// An input's content is stored on arrival, or by the upgrade if version 0.1.0 has left it undecoded.
		inbox + "enqueue.go": "INTO",
		"internal/sqlite/node_15.go": "run_name input_id type source correlation causation trace expires_us data " +
			"attributes original_name",

		// The position in the queue is no state.
		inbox + "results.go":       "due_us", // results go before a cancellation
		"executor/admin/rewind.go": "due_us", // an injected input goes first

		// Deletion.
		inbox + "order_release.go":          "DELETE",                         // a released command arrives anew
		inbox + "skip.go":                   "DELETE UPDATE",                  // the newer input inherits waited_us
		retention + "inputs.go":             "DELETE",                         // ended inputs
		retention + "dead_letters.go":       "DELETE reason repeats",          // the first one counts its deleted repeats
		retention + "sweep.go":              "DELETE ended_us outcome reason", // withdrawn defers the deletion
		"executor/admin/rewind_inbox.go":    "DELETE",                         // inputs of abandoned steps
		"executor/internal/salvage/work.go": "DELETE",                         // inputs with zeroed data

		// Clock correction moves only times.
		inbox + "timers.go":           "UPDATE",
		"internal/sqlite/revision.go": "UPDATE due_us",

		// A restore renames branches and commands, and marks the inputs that the lost history may have consumed.
		"executor/internal/history/rekey.go": "created_branch consumed_branch cancelled_branch",
		inbox + "qualify.go":                 "input_id",
		"executor/internal/restored/":        "replay_us void",
	})
}

func TestWritesAreRecognized(t *testing.T) {
	t.Parallel()
	for literal, want := range map[string]string{
		`UPDATE run SET live = ? WHERE status = 'idle'`:                               "live",
		`UPDATE run SET live = ? WHERE id = 1; UPDATE run SET hold = 1 WHERE id = 1`:  "live hold",
		"UPDATE run\nSET live = (SELECT 1 WHERE a = b),\nwake_us = NULL WHERE id = ?": "live wake_us",
		`update main.run AS r set status = 'idle'`:                                    "UPDATE",
		`UPDATE run SET (attempts, live) = (0, 1) WHERE id = ?`:                       "live)",
		`UPDATE run SET `:                          "UPDATE",
		`INSERT INTO run (status) VALUES ('idle')`: "INTO",
		`DELETE FROM run WHERE id = ?`:             "DELETE",
	} {
		if got := strings.Join(writes("run", literal), " "); got != want {
			t.Errorf("found the writes %q in %q, want %q", got, literal, want)
		}
	}
}
