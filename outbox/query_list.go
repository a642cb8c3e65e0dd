package outbox

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// States lists every state that a record can have.
var States = []string{"pending", "shipped", "withheld", "dead", "dropped", "expired", "unreceipted", "superseded"}

// Filter selects the records that List returns. States and Limit are required. Any other field matches all records if
// it is zero.
type Filter struct {
	Tenant, Run string
	States      []string // a subset of the package variable States
	Kind        string   // event, command or message
	Type        string
	After       int64 // only records with a greater Listed.ID
	Limit       int
}

// Listed is a record as an operator sees it.
type Listed struct {
	ID                  int64 // outbox.id, which ascends in commit order
	Tenant, Run, Branch string
	Gen, LSN, Step      int64
	Kind, Type          string
	Destination         string // topic of a message, agent@node of a command
	State               string
	RecordedUS          int64
	Bytes               int64 // size of the data
	// The remaining fields are set only for dead and dropped records, and for the first pending record of a branch,
	// which the branch's other records wait for.
	Deliveries, Attempts int64 // sends without a PUBACK, and the failed deliveries among them
	// A pending record without its own LastError gets that of the relay's last session.
	FirstError, LastError string
	NextUS                int64 // next retry by the wall clock; 0: now or unknown, or never for a dead record
	DiedUS                int64 // time of a dead record's last failure; 0 if the record is pending

	probationUS int64 // NextUS in steady time
}

// List returns up to f.Limit records in commit order, and reports whether there are more. Unless f.States includes
// "shipped", it reads only the LSN ranges that can hold matching records, so its cost does not grow with the number of
// shipped records.
func (o *Outbox) List(ctx context.Context, f Filter) (list []Listed, more bool, err error) {
	if f.Limit < 0 {
		return nil, false, fmt.Errorf("list records: limit %d is negative", f.Limit)
	}
	if !slices.ContainsFunc(f.States, func(s string) bool { return slices.Contains(States, s) }) {
		return nil, false, fmt.Errorf("list records: states %v include none of %v", f.States, States)
	}

	if slices.Contains(f.States, "shipped") && f.Run == "" {
		list, err = f.scan(ctx, o.store.Reader(), listQuery("outbox o"), strings.Join(f.States, " "))
	} else {
		err = o.store.Snapshot(ctx, func(tx *sqlite.Snapshot) (err error) { // compiles the query once for all spans
			list, err = f.listRanges(ctx, tx)
			return err
		})
	}
	if err != nil {
		return nil, false, fmt.Errorf("list records: %w", err)
	}

	more = len(list) > f.Limit
	if more {
		list = list[:f.Limit]
	}
	o.toWallClock(list)
	return list, more, nil
}

// toWallClock sets NextUS from probationUS. The lease's retry time is already by the wall clock, but a record's is in
// steady time.
func (o *Outbox) toWallClock(list []Listed) {
	for i := range list {
		if l := &list[i]; l.probationUS != 0 {
			l.NextUS = o.store.Wall(l.probationUS)
			l.probationUS = 0
		}
	}
}

// span is an LSN range (lo, hi] of a branch that may contain matching records.
type span struct {
	branch, lo, hi int64
	low            int64 // every record in the span has a greater outbox.id
	states         string
}

// listRanges merges the records of all spans by ID. It visits the spans in order of their lower ID bound, so it reads
// only those that can contribute to the page.
func (f Filter) listRanges(ctx context.Context, tx sqlite.ReadTx) (list []Listed, err error) {
	spans, err := readSpans(ctx, tx, f.spansQuery(), f.Tenant, f.Run, f.After)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.low, b.low) })

	byID := func(a, b Listed) int { return cmp.Compare(a.ID, b.ID) }
	upTo := int64(math.MaxInt64) // once the page is full, the ID of the first record after it
	for _, s := range spans {
		if s.low >= upTo {
			break
		}

		got, err := f.read(ctx, tx, s, upTo)
		if err != nil {
			return nil, err
		}

		list = append(list, got...)
		if len(list) > f.Limit {
			slices.SortFunc(list, byID)
			list = list[:f.Limit+1]
			upTo = list[f.Limit].ID
		}
	}

	slices.SortFunc(list, byID)
	return list, nil
}

// These queries select the spans for each state. ?1 is the tenant and ?2 the run. Dead records are grouped into blocks
// that end at an indexed LSN.
var (
	pendingSpans = `SELECT b.id, b.shipped, b.exportable, b.backlog_id - 1, 'pending withheld'
		FROM main.branch b %s
		WHERE b.shipped < b.exportable AND %s`

	withheldSpans = `SELECT b.id, max(b.shipped, b.exportable), b.head_lsn, 0, 'withheld'
		FROM main.branch b %s
		WHERE b.exportable < b.head_lsn AND b.shipped < b.head_lsn AND %s`

	// These device messages are unsent, although their branch has passed them.
	pendingMessageSpans = `SELECT m.branch, min(m.lsn) - 1, max(m.lsn), 0, 'pending'
		FROM device_queue q
		CROSS JOIN branch b ON b.id = q.id
		CROSS JOIN device_message m ON m.branch = q.id AND m.lsn > q.shipped AND m.lsn <= min(q.exportable, b.shipped)
		WHERE q.shipped < q.exportable AND %s
		GROUP BY m.branch, ` + chain.CeilSQL("m.lsn")

	withheldMessageSpans = `SELECT m.branch, min(m.lsn) - 1, max(m.lsn), 0, 'withheld'
		FROM main.branch b %s
		CROSS JOIN device_queue q ON q.id = b.id
		CROSS JOIN device_message m ON m.branch = q.id AND m.lsn > max(q.shipped, b.exportable) AND m.lsn <= b.shipped
		WHERE b.exportable < b.head_lsn AND %s
		GROUP BY m.branch, ` + chain.CeilSQL("m.lsn")

	deadSpans = `SELECT d.branch, min(d.lsn) - 1, max(d.lsn), 0, 'dead dropped expired superseded'
		FROM dead d
		JOIN branch b ON b.id = d.branch
		WHERE %s
		GROUP BY d.branch, ` + chain.CeilSQL("d.lsn")

	deadLetterSpans = `SELECT d.branch, min(d.lsn) - 1, max(d.lsn), 0, 'dead'
		FROM main.dead d INDEXED BY dead_letter
		CROSS JOIN branch b ON b.id = d.branch
		WHERE d.reason = 'poison' AND d.dropped_us IS NULL AND %s
		GROUP BY d.branch, ` + chain.CeilSQL("d.lsn")

	skippedSpans = `SELECT o.branch, min(o.lsn) - 1, max(o.lsn), 0, 'withheld'
		FROM main.outbox o INDEXED BY outbox_creator
		JOIN branch b ON b.id = o.branch
		WHERE o.creator_branch IS NOT NULL AND o.withheld_us IS NOT NULL AND o.lsn <= b.shipped AND %s
		GROUP BY o.branch, ` + chain.CeilSQL("o.lsn")

	overdueSpans = `SELECT u.branch, u.lsn - 1, u.lsn, 0, 'unreceipted'
		FROM overdue u
		JOIN branch b ON b.id = u.branch
		WHERE %s`

	wholeSpans = `SELECT
			b.id,
			max(b.fork_lsn, b.gone_lsn),
			b.head_lsn,
			0,
			'pending shipped withheld dead dropped expired superseded unreceipted'
		FROM branch b
		WHERE %[1]s
		UNION ALL
		SELECT o.branch, r.low, o.lsn, 0, 'pending shipped withheld dead dropped expired superseded unreceipted'
		FROM branch b
		CROSS JOIN remains r ON r.run = b.run AND r.what = 4
		CROSS JOIN outbox o ON o.id = r.row AND o.branch = b.id
		WHERE %[1]s`
)

func (f Filter) spansQuery() string {
	of := "(?1 = '' OR b.tenant = ?1) AND ?2 = ''"
	backlog := "INDEXED BY branch_backlog"
	withheld := "INDEXED BY branch_withheld"
	if f.Run != "" {
		of = "b.run IN (SELECT id FROM run WHERE name = ?2 AND (?1 = '' OR tenant = ?1))"
		backlog, withheld = "", ""
	}
	wants := func(states ...string) bool {
		return slices.ContainsFunc(states, func(s string) bool { return slices.Contains(f.States, s) })
	}

	var parts []string
	if wants("shipped") {
		parts = append(parts, fmt.Sprintf(wholeSpans, of))
	} else {
		if wants("pending", "withheld") { // a withheld hand-over can lie inside the pending range
			parts = append(parts, fmt.Sprintf(pendingSpans, backlog, of))
		}
		if wants("withheld") {
			parts = append(parts, fmt.Sprintf(withheldSpans, withheld, of), fmt.Sprintf(skippedSpans, of),
				fmt.Sprintf(withheldMessageSpans, withheld, of))
		}
		if wants("pending") {
			parts = append(parts, fmt.Sprintf(pendingMessageSpans, of))
		}
		if wants("unreceipted") {
			parts = append(parts, fmt.Sprintf(overdueSpans, of))
		}
		switch {
		case wants("dropped", "expired", "superseded"), wants("dead") && f.Run != "":
			parts = append(parts, fmt.Sprintf(deadSpans, of))
		case wants("dead"): // table dead also holds every expired and superseded record
			parts = append(parts, fmt.Sprintf(deadLetterSpans, of))
		}
	}

	// No record in a span has a greater ID than the record at which the backward walk starts, so ?3 can exclude whole
	// spans.
	return `WITH spans (branch, lo, hi, low, states) AS (` + strings.Join(parts, " UNION ALL ") + `)
		SELECT s.branch, s.lo, s.hi, max(s.low, ` + chain.Records.LowerBound("s.branch", "s.lo") + `), s.states
		FROM spans s
		WHERE ?3 < ` + chain.Records.Start("s.branch", "s.hi")
}

func readSpans(ctx context.Context, tx sqlite.ReadTx, query string, args ...any) ([]span, error) {
	return sqlite.All(ctx, tx, "find ranges", query, args,
		func(s *span) []any { return []any{&s.branch, &s.lo, &s.hi, &s.low, &s.states} })
}

// read returns the first matching records of a span, until it has more than f.Limit or reaches ID upTo. It reads in
// chunks that end at indexed LSNs.
func (f Filter) read(ctx context.Context, tx sqlite.ReadTx, s span, upTo int64) (list []Listed, err error) {
	if f.After > 0 { // skip to the last indexed record at or before f.After
		if err := tx.QueryRowContext(ctx, skipQuery, s.branch, s.lo, s.hi, f.After).Scan(&s.lo); err != nil {
			return nil, err
		}
	}

	chunk := chain.Ceil(int64(f.Limit) + 1)
	var wanted strings.Builder
	for state := range strings.FieldsSeq(s.states) {
		if slices.Contains(f.States, state) {
			wanted.WriteString(state + " ")
		}
	}

	for s.lo < s.hi && len(list) <= f.Limit {
		hi := min(s.hi, chain.Floor(s.lo+chunk))
		got, err := f.scan(ctx, tx, listQuery(chunkOfSpan), wanted.String(), s.branch, s.lo, hi)
		if err != nil {
			return nil, err
		}

		list = append(list, got...)
		s.lo = hi
		if n := len(list); n > 0 && list[n-1].ID >= upTo {
			break
		}
	}

	return list, nil
}

var skipQuery = `SELECT COALESCE(max(lsn), ?2)
	FROM ` + chain.Records.Indexed("?1") + ` AND lsn > ?2 AND lsn <= ?3 AND id <= ?4`

// chunkOfSpan selects the records (?8, ?9] of branch ?7.
var chunkOfSpan = chain.Records.Range("?7", "?8", "?9")

// listQuery returns the query that lists records. from is a FROM clause that ends with table outbox as o. View
// record_state supplies the state. CROSS JOIN fixes the join order: SQLite would otherwise scan the whole outbox by ID
// to satisfy ORDER BY.
func listQuery(from string) string {
	first := "CASE WHEN s.state = 'pending' AND s.lsn = COALESCE(q.shipped, b.shipped) + 1 THEN %s " +
		"WHEN s.state IN ('dead', 'dropped') THEN %s ELSE %s END"
	ofQueue := func(column string) string { return "iif(q.id IS NULL, b." + column + ", q." + column + ")" }

	return `SELECT
			s.id,
			s.tenant,
			s.run,
			s.branch,
			s.gen,
			s.lsn,
			s.step,
			s.kind,
			s.type,
			s.destination,
			s.state,
			s.recorded_us,
			length(o.data),
			` + fmt.Sprintf(first, ofQueue("deliveries"), "d.deliveries", "0") + `,
			` + fmt.Sprintf(first, ofQueue("attempts"), "d.attempts", "0") + `,
			` + fmt.Sprintf(first, "COALESCE("+ofQueue("first_error")+", '')", "COALESCE(d.first_error, '')", "''") + `,
			` + fmt.Sprintf(first, "COALESCE("+ofQueue("last_error")+", l.last_error, '')",
		"COALESCE(d.last_error, '')", "''") + `,
			` + fmt.Sprintf(first, "COALESCE(l.next_us, 0)", "0", "0") + `,
			` + fmt.Sprintf(first, "0", "d.last_us", "0") + `,
			` + fmt.Sprintf(first, "COALESCE("+ofQueue("hold_us")+", 0)", "COALESCE(d.requeued_us, 0)", "0") + `
		FROM ` + from + `
		CROSS JOIN record_state s ON s.id = o.id
		CROSS JOIN branch b ON b.id = o.branch
		LEFT JOIN dead d ON d.branch = o.branch AND d.lsn = o.lsn` + joinDeviceQueue("o") + `
		LEFT JOIN relay_lease l ON l.id = iif(q.id IS NULL, 1, 1 + (` + routedQuery + `))
		WHERE o.id > ?1
			AND (?2 = '' OR b.tenant = ?2)
			AND (?3 = '' OR s.kind = ?3)
			AND (?4 = '' OR o.type = ?4)
			AND instr(?5, s.state) > 0
		ORDER BY o.id
		LIMIT ?6`
}

func (f Filter) scan(
	ctx context.Context, tx sqlite.ReadTx, query, states string, span ...any,
) ([]Listed, error) {
	return sqlite.All(ctx, tx, "", query,
		append([]any{f.After, f.Tenant, f.Kind, f.Type, states, f.Limit + 1}, span...), func(l *Listed) []any {
			return []any{
				&l.ID, &l.Tenant, &l.Run, &l.Branch, &l.Gen, &l.LSN, &l.Step,
				&l.Kind, &l.Type, &l.Destination, &l.State, &l.RecordedUS, &l.Bytes,
				&l.Deliveries, &l.Attempts, &l.FirstError, &l.LastError, &l.NextUS, &l.DiedUS, &l.probationUS,
			}
		})
}
