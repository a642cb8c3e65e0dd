package demo

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// Figures is the result of comparing the node's and the fold's databases. Each committed record is counted in exactly one of
// Folded, Withheld, Undone, Escaped and Lost. Each delivery is either a duplicate or the first delivery of a record that is
// counted in Folded, Undone or Escaped.
type Figures struct {
	Runs       int64  `json:"runs"`
	Committed  int64  `json:"committed"`        // records in the node's outbox
	Folded     int64  `json:"folded"`           // on the live lineage, and stored by the fold exactly once with the committed content
	Withheld   int64  `json:"withheld"`         // off the live lineage, never shipped, and not in the fold
	Undone     int64  `json:"undone"`           // off the live lineage and sent before the rewind; stored but not counted by the fold
	Escaped    int64  `json:"escaped"`          // off the live lineage, but sent after the rewind
	Deliveries int64  `json:"deliveries"`       // messages that the fold received
	Duplicates int64  `json:"duplicates"`       // deliveries that changed nothing
	OutOfOrder int64  `json:"out_of_order"`     // records that first arrived after a later record of their branch
	Lost       int64  `json:"lost"`             // live or shipped records missing from the fold, and records whose content changed
	Holds      bool   `json:"holds"`            // no guarantee was violated, and every injected fault had an effect
	Folder     string `json:"folder,omitempty"` // directory of the databases, if they are kept

	findings []string // a description of each violation
}

// recordKey identifies a record in both databases.
type recordKey struct {
	node string
	key  record.BranchKey
	lsn  int64
}

func (p recordKey) String() string {
	return fmt.Sprintf("record %d of %s (branch %s)", p.lsn, p.key.Run, p.key.Branch)
}

// nodeRecord is a record in the node's outbox.
type nodeRecord struct {
	recordKey
	kind    record.Kind
	typ     string
	data    []byte
	live    bool // on the run's live lineage
	shipped bool // at or below its branch's shipped LSN
	sent    bool // sent, or possibly in flight, before the rewind
}

// foldRecord is a record that the fold has stored.
type foldRecord struct {
	typ  string
	data []byte
	live bool // on the live lineage, so the fold counts it
}

// nodeHistory holds the node's runs, and its records in commit order.
type nodeHistory struct {
	node    string
	records []nodeRecord
	runs    []runHead
}

// audit compares the node's and the fold's databases. All components must have stopped.
func audit(ctx context.Context, o Options, db, foldDB string) (f *Figures, err error) {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()

	f = &Figures{}
	l, err := f.readNode(ctx, db)
	if err != nil {
		return nil, fmt.Errorf("read the node's database: %w", err)
	}

	events, err := fold.Open(ctx, foldDB, fold.Options{Store: sqlite.Options{ReadOnly: true}})
	if err != nil {
		return nil, fmt.Errorf("read the fold's database: %w", err)
	}
	defer func() { err = errors.Join(err, events.Close()) }()
	folded, verified, err := f.readFold(ctx, events)
	if err != nil {
		return nil, fmt.Errorf("read the fold's database: %w", err)
	}

	f.compare(l, folded)
	f.checkTotals(verified)
	if err := f.checkCount(ctx, events, l); err != nil {
		return nil, fmt.Errorf("read the fold's database: %w", err)
	}
	f.Holds = f.err() == nil
	return f, nil
}

func (f *Figures) addFinding(format string, args ...any) {
	f.findings = append(f.findings, fmt.Sprintf(format, args...))
}

// recordsQuery reads the outbox. A record is live if it may be exported; on an abandoned branch, that is the part up to the
// fork. A record is sent if it was acknowledged before the run's next branch was opened, or if it is the one record that may
// have been in flight then. The scenario rewinds only when no other record is in flight. Both timestamps come from the
// node's recorded time.
const recordsQuery = `WITH line AS MATERIALIZED (
	SELECT b.id, b.ulid, r.tenant, r.name, b.exportable, b.shipped, 1 + coalesce((SELECT max(s.upto) FROM ship_log s
		JOIN branch next ON next.run = b.run AND next.gen = b.gen + 1 WHERE s.branch = b.id AND s.at_us <= next.opened_us), b.fork_lsn) AS sent
	FROM branch b JOIN run r ON r.id = b.run)
	SELECT l.tenant, l.name, l.ulid, o.lsn, o.kind, o.type, o.data, o.lsn <= l.exportable, o.lsn <= l.shipped, o.lsn <= l.sent
	FROM outbox o JOIN line l ON l.id = o.branch ORDER BY o.id`

// readNode returns all committed records and checks the node's database for internal consistency.
func (f *Figures) readNode(ctx context.Context, db string) (_ *nodeHistory, err error) {
	store, err := sqlite.Open(ctx, db, sqlite.NodeSchema("", db), sqlite.Options{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	id, err := sqlite.ReadNode(ctx, store)
	if err != nil {
		return nil, err
	}
	stats, err := outbox.New(store, id.Name).Stats(ctx, "")
	if err != nil {
		return nil, err
	}

	l := &nodeHistory{node: id.Name}
	if l.runs, err = runHeads(ctx, store); err != nil {
		return nil, err
	}
	err = sqlite.EachRow(ctx, store.Reader(), "list the node's records", recordsQuery, nil,
		func(rows *sql.Rows) error {
			c := nodeRecord{node: id.Name}
			err := rows.Scan(&c.key.Tenant, &c.key.Run, &c.key.Branch, &c.lsn,
				&c.kind, &c.typ, &c.data, &c.live, &c.shipped, &c.sent)
			if err != nil {
				return err
			}
			l.records = append(l.records, c)
			return nil
		})

	f.Runs, f.Committed = int64(len(l.runs)), int64(len(l.records))
	if stats.Pending > 0 {
		f.addFinding("%d records are still pending", stats.Pending)
	}
	if sum := stats.Pending + stats.Shipped + stats.Withheld + stats.Dead + stats.Expired; sum != f.Committed {
		f.addFinding("the outbox has %d records, but its statistics count %d", f.Committed, sum)
	}

	return l, errors.Join(err, f.checkNode(ctx, store))
}

// readFold returns every record that the fold received, without duplicates, and the result of the fold's own verification.
func (f *Figures) readFold(ctx context.Context, events *fold.Fold) (_ map[recordKey]foldRecord, v *fold.Verification, err error) {
	if v, err = events.Verify(ctx); err != nil {
		return nil, nil, err
	}
	f.Duplicates, f.Deliveries = v.Duplicates, v.Duplicates

	all, newest := map[recordKey]foldRecord{}, map[record.BranchKey]int64{}
	// record.id gives the order of arrival. A row with shown = 0 is a conflict: different content under the same key.
	err = sqlite.EachRow(ctx, events.Reader(), "list the fold's records",
		`WITH counted AS MATERIALIZED (SELECT branch, lo, hi FROM lineage)
		SELECT n.name, u.tenant, u.name, b.ulid, r.lsn, r.shown, r.type, r.data,
			EXISTS (SELECT 1 FROM counted c WHERE c.branch = r.branch AND r.lsn > c.lo AND r.lsn <= c.hi)
		FROM record r JOIN branch b ON b.id = r.branch JOIN run u ON u.id = b.run JOIN node n ON n.id = u.node
		ORDER BY r.id`,
		nil, func(rows *sql.Rows) error {
			var at recordKey
			var h foldRecord
			var shown bool
			err := rows.Scan(&at.node, &at.key.Tenant, &at.key.Run, &at.key.Branch, &at.lsn,
				&shown, &h.typ, &h.data, &h.live)
			if err != nil {
				return err
			}

			f.Deliveries++
			if at.lsn < newest[at.key] {
				f.OutOfOrder++
				f.addFinding("%s arrived after record %d", at, newest[at.key])
			}
			newest[at.key] = max(newest[at.key], at.lsn)
			if shown {
				all[at] = h
			}
			return nil
		})
	return all, v, err
}

// compare classifies each committed record by its outcome in the fold. It removes the records that it matches from folded.
func (f *Figures) compare(l *nodeHistory, folded map[recordKey]foldRecord) {
	for _, c := range l.records {
		h, arrived := folded[c.recordKey]
		delete(folded, c.recordKey)
		switch {
		case c.kind != record.Event:
			f.addFinding("%s is not an event, and the fold counts only events", c)
		case arrived && (h.typ != c.typ || !bytes.Equal(h.data, c.data)):
			f.Lost++
			f.addFinding("%s arrived as %s %.60q but was committed as %s %.60q", c, h.typ, h.data, c.typ, c.data)
		case arrived && h.live != c.live:
			f.addFinding("%s: node and fold disagree on whether it is on the live lineage (node %t, fold %t)", c, c.live, h.live)
		case arrived && c.live:
			f.Folded++
		case arrived && !c.sent:
			f.Escaped++
			f.addFinding("%s was sent after the rewind that abandoned it", c)
		case arrived:
			f.Undone++
		case c.live || c.shipped:
			f.Lost++
			f.addFinding("%s is lost", c)
		default:
			f.Withheld++
		}
	}

	for at := range folded { // records that matched nothing in the outbox
		f.addFinding("the fold holds %s, which was never committed", at)
	}
}

// checkTotals checks that the figures add up and match the fold's own counts.
func (f *Figures) checkTotals(v *fold.Verification) {
	for _, w := range v.Findings {
		f.addFinding("the fold reports a %s in %s (branch %s)", w.What, w.Run, w.Branch)
	}
	for what, n := range map[string]int64{"parked records": v.Parked, "malformed messages": v.Malformed, "holes": v.Holes} {
		if n > 0 {
			f.addFinding("the fold has %d %s", n, what)
		}
	}
	off := f.Undone + f.Escaped
	if f.Committed != f.Folded+f.Withheld+off+f.Lost {
		f.addFinding("%d committed records do not equal %d folded + %d withheld + %d undone or escaped + %d lost", f.Committed, f.Folded, f.Withheld, off, f.Lost)
	}
	if f.Deliveries != f.Folded+off+f.Duplicates {
		f.addFinding("%d deliveries do not equal %d folded + %d undone or escaped + %d duplicates", f.Deliveries, f.Folded, off, f.Duplicates)
	}
	if v.Records != f.Folded+off || v.Abandoned != off {
		f.addFinding("the fold's own totals (%d records, %d undone) do not match the audit", v.Records, v.Abandoned)
	}
}

// err returns nil if there are no findings and every planned fault had an effect.
func (f *Figures) err() error {
	if n := len(f.findings); n > 0 {
		more := ""
		if n > 3 {
			more = fmt.Sprintf("; and %d more", n-3)
		}
		return fmt.Errorf("%w: %s%s", ErrViolated, strings.Join(f.findings[:min(n, 3)], "; "), more)
	}
	for what, n := range map[string]int64{"duplicate": f.Duplicates, "withheld record": f.Withheld, "undone record": f.Undone} {
		if n == 0 {
			return fmt.Errorf("%w: there was no %s", ErrInconclusive, what)
		}
	}
	return nil
}
