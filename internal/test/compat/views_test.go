package compat

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

// The views must have their columns both in a new database and in an upgraded one.
func TestPinViews(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.start("dev --node n1 --mqtt 127.0.0.1:0").stop()
	released.CheckPin(t, "views.txt", b.viewColumns())

	if !*released.Pin {
		for _, r := range since(v010) {
			released.CheckPin(t, "views.txt", r.loadUpgraded(t).viewColumns())
		}
	}
}

func (b binary) viewColumns() (f facts) {
	for kind, file := range map[string]string{"node": nodeDB, "fold": foldDB} {
		db := b.open(file)
		defer db.Close()
		f = append(f, db.Column(`SELECT trim(format('%s %s.%s %s', ?, v.name, c.name, c.type))
			FROM sqlite_schema v, pragma_table_info(v.name) c WHERE v.type = 'view'`, kind)...)
	}
	return f
}

// Users' queries depend on the order of the columns of the view events, and on the format of their values. Consumers have
// stored the feed's cursors.
func TestPinStoredEvents(t *testing.T) {
	t.Parallel()
	since(v020).each(t, testStoredEvents)
}

func testStoredEvents(t *testing.T, r *release) {
	b := r.loadUpgraded(t)
	db := b.open(foldDB)
	defer db.Close()

	f := facts(db.Column(`SELECT format('column %02d %s', cid + 1, name) FROM pragma_table_info('events')`))
	for _, column := range db.Column(`SELECT name FROM pragma_table_info('events')`) {
		query := fmt.Sprintf(`SELECT group_concat(quote(%q), ' ' ORDER BY lsn) FROM events WHERE run = 'rewound'`, column)
		f.add("values %s %s", column, db.Column(query)[0])
	}
	for line := range strings.Lines(b.run("fold events --after= -o jsonl")) {
		var change struct{ Cursor, Op, Run string }
		must(t, json.Unmarshal([]byte(line), &change))
		f.add("feed %s %s %s", change.Cursor, change.Op, change.Run)
	}
	r.CheckStored(t, "stored-events.txt", f)
}
