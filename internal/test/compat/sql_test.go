package compat

import (
	"fmt"
	"path/filepath"
	"slices"

	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

func (b binary) open(file string) released.Database {
	b.t.Helper()
	return released.Open(b.t, filepath.Join(b.dir, file))
}

func (b binary) execSQL(file, statements string) {
	b.t.Helper()
	db := b.open(file)
	defer db.Close()
	_, err := db.Exec(statements)
	must(b.t, err)
}

// value returns the first row of a query of the node database.
func (b binary) value(query string, args ...any) string {
	b.t.Helper()
	db := b.open(nodeDB)
	defer db.Close()
	var v string
	must(b.t, db.QueryRow(query, args...).Scan(&v))
	return v
}

// callID returns the ID of a run's only call.
func (b binary) callID(run string) string {
	b.t.Helper()
	return b.value(`SELECT ulid FROM call JOIN run ON run.id = call.run WHERE name = ?`, run)
}

// awaitSQL waits until a query of the node database returns true. That is much cheaper than polling with a command.
func (b binary) awaitSQL(query string) {
	b.t.Helper()
	db := b.open(nodeDB)
	defer db.Close()
	testkit.Eventually(b.t, query, func() bool { return slices.Contains(db.Column(query), "1") })
}

func (b binary) awaitStep(run string, step int) {
	b.t.Helper()
	b.awaitSQL(fmt.Sprintf(`SELECT head_step >= %d FROM run JOIN branch ON branch.id = live WHERE name = '%s'`, step, run))
}

func (b binary) awaitShipped() {
	b.t.Helper()
	b.awaitSQL(`SELECT count(*) = 0 FROM record_state WHERE state = 'pending'`)
}

// awaitFolded waits until the node has shipped its backlog and the fold has every shipped event that was not rewound.
func (b binary) awaitFolded() {
	b.t.Helper()
	b.awaitShipped()
	node, fold := b.open(nodeDB), b.open(foldDB)
	defer node.Close()
	defer fold.Close()
	for _, event := range node.Column(`SELECT concat_ws(' ', ulid, lsn, iif(state = 'dead', 'postrider.record.dead', type))
		FROM record_state JOIN branch ON ulid = record_state.branch WHERE kind = 'event' AND lsn <= exportable`) {
		testkit.Eventually(b.t, "the fold to store "+event, func() bool {
			return slices.Contains(fold.Column(`SELECT concat_ws(' ', ulid, lsn, type) FROM record JOIN branch ON branch.id = record.branch`), event)
		})
	}
}

// verifyFold waits for the fold to catch up, and compares it with the node's database.
func (b binary) verifyFold() {
	b.t.Helper()
	b.awaitFolded()
	b.expect("fold verify -o json --against "+nodeDB, `"gaps":0`, `"conflicts":0`, `"malformed":0`, `"pending":0`, `"faults":0`)
}
