package sqlite

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// zeroLeaf zeroes a leaf page in the middle of a table, in a closed database.
func zeroLeaf(t *testing.T, path, table string) {
	t.Helper()
	db := openPool(dsn(path, "rw", ""), 1)
	var offset, size int64
	err := db.QueryRowContext(t.Context(), "SELECT (pageno - 1) * pgsize, pgsize FROM dbstat WHERE name = ? AND pagetype = 'leaf' ORDER BY path LIMIT 1 OFFSET 2", table).Scan(&offset, &size)
	if cerr := db.Close(); err != nil || cerr != nil {
		t.Fatal(err, cerr)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, size), offset); err != nil {
		t.Fatal(err)
	}
}

// An upgrade moves the pages that follow the last root page, to make room for the roots of new tables and indexes. The audit
// entry keeps the records away from there.
const tenPagesOfRecords = `INSERT INTO audit (at_us, action, subject) VALUES (0, 'padding', hex(zeroblob(100000)));
	WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10)
	INSERT INTO outbox (branch, lsn, step, kind, prevlsn, bytes, occurred_us, recorded_us, type, data) SELECT 99, i, 1, 1, 0, 0, 0, 0, 'e', zeroblob(3000) FROM n`

// The upgrade neither copies nor scans the outbox, so it takes no longer with many records, and survives a damaged page.
func TestUpgradeDoesNotReadTheOutbox(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	oldFile(t, path, "node", 3, true)
	withSQL(tenPagesOfRecords)(t, path)
	zeroLeaf(t, path, "outbox")
	s, err := Open(t.Context(), path, NodeSchema("n1", path), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if n := queryInt(t, s, "SELECT count(*) FROM outbox WHERE id = (SELECT unchecked_id FROM meta) AND branch = 99 AND lsn = 10 AND checksum IS NULL"); n != 1 {
		t.Error("meta.unchecked_id is not the last record from before the upgrade")
	}
}

func TestUpgradeDoesNotReadTheInbox(t *testing.T) {
	t.Parallel()
	for _, version := range []int{3, 4} {
		path := newPath(t)
		oldFile(t, path, "node", version, true)
		withSQL(tenPagesOfRecords, `INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, consumed_branch, data)
			SELECT 't', 'r', 'a', lsn, 't', 's', 0, 0, 99, data FROM outbox WHERE branch = 99`)(t, path)
		zeroLeaf(t, path, "inbox")
		zeroLeaf(t, path, "outbox")
		s, err := Open(t.Context(), path, NodeSchema("n1", path), Options{})
		if err != nil {
			t.Fatalf("version %d: %v", version, err)
		}
		defer s.Close()
		if n := queryInt(t, s, "SELECT attributes IS NULL FROM inbox ORDER BY id DESC LIMIT 1"); n != 1 {
			t.Errorf("version %d: an old input has attributes", version)
		}
	}
}

// SQLite fails all further writes of a transaction that has met a malformed page.
func TestDamageInOneUnitSparesTheOthers(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	if err := open(t, path, Options{Create: true}).Close(); err != nil {
		t.Fatal(err)
	}
	withSQL("CREATE TABLE big (b BLOB)", "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10) INSERT INTO big SELECT zeroblob(3000) FROM n")(t, path)
	zeroLeaf(t, path, "big")
	s := open(t, path, Options{})
	read := func(ctx context.Context, tx *Tx) error {
		_, err := RowIDs(ctx, tx, "read", "SELECT length(b) FROM big")
		return err
	}
	wantAnswers(t, writeGroup(t, s, insert(1), read, insert(2)), isNil, IsDamage, isNil)
	if err := s.Health(t.Context()); err != nil {
		t.Error(err)
	}
}

// A damaged database may be the reason for installing the new version, so no process has upgraded it yet.
func TestSalvageUpgradesItsCopy(t *testing.T) {
	t.Parallel()
	path, dir := newPath(t), t.TempDir()
	oldFile(t, path, "node", 3, true)
	withSQL(tenPagesOfRecords)(t, path)
	zeroLeaf(t, path, "outbox")
	var records int64
	_, err := Salvage(t.Context(), path, filepath.Join(dir, "salvaged.db"), func(ctx context.Context, tx *Tx, _ *LeftOut) error {
		return tx.Get(ctx, "SELECT count(*) FROM outbox WHERE branch = 99 AND id <= (SELECT unchecked_id FROM meta)", nil, &records)
	}, nil)
	if err != nil || records != 9 {
		t.Errorf("the copy has %d records, want 9; error %v", records, err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("the directory has %v, want only the copy; error %v", files, err)
	}
}

// A response that was left out silently would let a retried action be applied twice.
func TestSalvageKeepsEveryResponseOrFails(t *testing.T) {
	t.Parallel()
	path, salvaged := newPath(t), newPath(t)
	oldFile(t, path, "node", 9, false)
	withSQL(`WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10)
		INSERT INTO response SELECT i, randomblob(32), 0, 200, zeroblob(3000) FROM n`)(t, path)

	if _, err := Salvage(t.Context(), path, salvaged, func(context.Context, *Tx, *LeftOut) error { return nil }, nil); err != nil {
		t.Fatal(err)
	}
	if _, rows := dumpDatabase(t, salvaged); len(strings.Fields(rows["response.id"])) != 10 {
		t.Errorf("want 10 responses, have %q", rows["response.id"])
	}

	zeroLeaf(t, path, "response")
	_, err := Salvage(t.Context(), path, newPath(t), func(context.Context, *Tx, *LeftOut) error { return nil }, nil)
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "table response") {
		t.Errorf("got %v, want an error that names the damaged table", err)
	}
}

// Each message rewrites a page of rule_count, so damage there is likely, and it must not cost the database.
func TestSalvageLeavesOutADamagedSetup(t *testing.T) {
	t.Parallel()
	for table, row := range map[string]string{
		"setup":          "(process, holder, report) SELECT i, '', zeroblob(200)",
		"postrider_wait": "(run, waits) SELECT i, zeroblob(200)",
		"rule_count":     "(rule, since_us, last_topic) SELECT i, 0, hex(zeroblob(100))",
	} {
		path := newPath(t)
		oldFile(t, path, "node", 15, false)
		withSQL(`WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)
			INSERT INTO `+table+" "+row+" FROM n")(t, path)
		zeroLeaf(t, path, table)

		var rows int64
		_, err := Salvage(t.Context(), path, newPath(t), func(ctx context.Context, tx *Tx, _ *LeftOut) error {
			return tx.Get(ctx, "SELECT count(*) FROM "+table, nil, &rows)
		}, nil)
		if err != nil || rows != 0 {
			t.Errorf("%s: the copy has %d rows, want none; error %v", table, rows, err)
		}
	}
}

func TestRevisionOfADamagedInboxBlocksNoWrite(t *testing.T) {
	t.Parallel()
	g := newGateway(t)
	g.setTimer()
	withSQL(tenPagesOfRecords, `INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, data)
		SELECT 't', 'r', 'a', lsn, 't', 's', 0, 0, zeroblob(500) FROM outbox, (SELECT 1 FROM outbox)`)(t, g.path)
	zeroLeaf(t, g.path, "inbox")
	g.reboot("second", g.wall.Load())
	g.open(Options{}).Close()

	g.wall.Add(day)
	s := g.open(Options{})
	defer s.Close()
	if got := s.Downtime().RecordExpiryUS(1, 3*day); got != 2*day {
		t.Errorf("a record expires at %d, want %d", got, 2*day)
	}
}

// On an old node, millions of IDs that retention has deleted can lead to one page.
func TestSalvageSkipsDeletedIDsAtADamagedPage(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	oldFile(t, path, "node", 13, false)
	withSQL(`WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10)
		INSERT INTO audit (id, at_us, action, subject)
		SELECT iif(i < 3, i, 5000000 + i), 0, 'a', hex(zeroblob((SELECT page_size / 3 FROM pragma_page_size))) FROM n`)(t, path)
	zeroLeaf(t, path, "audit")

	// Trying each ID takes hundreds of times as long. With the race detector, a busy machine can need over a minute.
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var rows int64
	_, err := Salvage(ctx, path, newPath(t), func(ctx context.Context, tx *Tx, _ *LeftOut) error {
		return tx.Get(ctx, "SELECT count(*) FROM audit", nil, &rows)
	}, nil)
	if err != nil || rows != 9 {
		t.Errorf("the copy has %d rows, want 9; error %v", rows, err)
	}
}
