// Package chain finds the records and steps of a branch in a node's database. It only builds SQL, which callers keep in
// package variables. No other package reads the sparse indexes or follows the links in SQL (TestLayoutIsPrivate).
//
// A row's position is its LSN or step. Each row links to its predecessor on the branch, and only the last row of each
// block of positions is indexed. A read therefore walks backwards from the end of a block, or from the branch's head:
//
//	1 ◀─ … ◀─ 15 ◀─ 16 ◀─ 17 ◀─ … ◀─ 32 ◀─ 33 ◀─ 34
//	                ▲                ▲           ▲
//	              index            index        head
//
// So a row can be found only while the later rows of its block exist.
//
// All string parameters are SQL expressions. Their parameters must be numbered, and their columns qualified by an alias.
package chain

import "fmt"

// BlockSize is the distance between indexed positions. It must match the indexes outbox_mark and checkpoint_mark.
const BlockSize = 16

// Floor returns the last indexed position at or before position. A range that ends there is read without extra rows.
func Floor(position int64) int64 { return position / BlockSize * BlockSize }

// Ceil returns the end of the block that contains position.
func Ceil(position int64) int64 { return Floor(position + BlockSize - 1) }

// FloorSQL is Floor in SQL.
func FloorSQL(position string) string { return fmt.Sprintf("(%s) / %d * %[2]d", position, BlockSize) }

// CeilSQL is Ceil in SQL.
func CeilSQL(position string) string { return FloorSQL(fmt.Sprintf("%s + %d", position, BlockSize-1)) }

// Table is a table whose rows form one chain for each branch.
type Table struct {
	name, alias, position string
	headID, headPosition  string // the newest row of a branch, in terms of table branch
}

var (
	// Records is table outbox, under the alias o.
	Records = Table{name: "outbox", alias: "o", position: "lsn", headID: "tail_id", headPosition: "head_lsn"}

	// Steps is table checkpoint, under the alias c. Until a branch has a step of its own, head_id names an ancestor's.
	Steps = Table{
		name: "checkpoint", alias: "c", position: "step", headPosition: "head_step",
		headID: "(SELECT id FROM checkpoint WHERE id = head_id AND checkpoint.branch = branch.id)",
	}
)

// Range returns the start of a FROM clause with the rows (after, upTo] of a branch, newest first. It ends at the first
// missing row. Unless the query sorts, it reads only as far as the caller does.
func (t Table) Range(branch, after, upTo string) string {
	first := "id = " + t.Start(branch, upTo) + " AND " + t.position + " > " + after
	return t.walk(first, t.position+" > "+after+" + 1", "WHERE at <= "+upTo)
}

// At is Range for a single position.
func (t Table) At(branch, position string) string { return t.Range(branch, position+" - 1", position) }

// Walk is like Range, but starts at the row with the given ID. It ends with the first row for which the condition more is
// false, and includes that row.
func (t Table) Walk(id, more string) string { return t.walk("id = "+id, more, "") }

// walk follows a link only to the preceding position, so a damaged link cannot make it loop or skip rows.
func (t Table) walk(first, more, filter string) string {
	return fmt.Sprintf(`(
		WITH RECURSIVE walk (row_id, link, at) AS (
			SELECT id, iif(%[5]s, prev_id, NULL), %[3]s FROM %[1]s %[2]s WHERE %[4]s
			UNION ALL
			SELECT id, iif(%[5]s, prev_id, NULL), %[3]s FROM walk w CROSS JOIN %[1]s %[2]s ON id = link AND %[3]s = at - 1
		)
		SELECT row_id FROM walk w %[6]s
	) w CROSS JOIN %[1]s %[2]s ON %[2]s.id = w.row_id `, t.name, t.alias, t.position, first, more, filter)
}

// Start returns the ID of the row at which a walk to position starts. No row up to position has a greater ID.
//
// It is NULL if the end of the block is deleted, because a walk from the head would needlessly read the whole branch. It
// ignores indexed rows beyond the head, which retention has cut off but not yet deleted.
func (t Table) Start(branch, position string) string {
	end := CeilSQL(position)
	return fmt.Sprintf("(SELECT iif(%s < %s, %s, %s) FROM branch WHERE id = %s)",
		t.headPosition, end, t.headID, t.lookup(branch, end), branch)
}

// LowerBound returns an ID that is less than those of all rows of a branch after position.
func (t Table) LowerBound(branch, position string) string {
	return "COALESCE(" + t.lookup(branch, FloorSQL(position)) + ", 0)"
}

func (t Table) lookup(branch, position string) string {
	return fmt.Sprintf("(SELECT id FROM %s AND %s = %s)", t.Indexed(branch), t.position, position)
}

// Indexed returns a table and a WHERE clause that select the indexed rows of a branch.
func (t Table) Indexed(branch string) string {
	return fmt.Sprintf("%s WHERE branch = %s AND %s %% %d = 0", t.name, branch, t.position, BlockSize)
}

// Previous returns the ID of the predecessor of the row under the table's alias, or 0 for a branch's first row.
func (t Table) Previous() string { return "COALESCE(" + t.alias + ".prev_id, 0)" }

// Relink returns the statement that recomputes all links. It needs a full index on the branch and the position.
func (t Table) Relink() string {
	previous := fmt.Sprintf("(SELECT p.id FROM %[1]s p WHERE p.branch = %[1]s.branch AND p.%[2]s = %[1]s.%[2]s - 1)",
		t.name, t.position)
	return "UPDATE " + t.name + " SET prev_id = " + previous + " WHERE prev_id IS NOT " + previous
}
