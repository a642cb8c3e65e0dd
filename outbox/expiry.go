package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

const (
	// expiryGrace is how long the PUBACK of a record that was sent just in time may take.
	expiryGrace = 3 * time.Second

	// expiryPage is the number of row IDs that an ExpiryWatch reads at once.
	expiryPage = 512
)

// Unsent is a message or command that has expired without a PUBACK.
type Unsent struct {
	Tenant, Run string
	Kind        string // message or command
	Destination string // topic of a message, agent@node of a command
}

// ExpiryPosition is how far an ExpiryWatch has come: it has passed the records up to LastID that expire up to UntilUS.
type ExpiryPosition struct {
	LastID     int64 `json:"last_id"`     // outbox.id
	UntilUS    int64 `json:"until_us"`    // steady time
	RecordedUS int64 `json:"recorded_us"` // a recorded time before which the relay has skipped no other record

	// Revisions is the number of revisions of downtimes that were applied to the expiry times.
	Revisions int `json:"revisions,omitempty"`
}

// ExpiryWatch finds each record that expires unsent, whether it is still pending or the relay has skipped it. It only
// reads, so it needs no relay and does not affect delivery. An index by expiry would cost a page in the commit of each
// message, so it follows the new records, and remembers the next expiry in each page of row IDs.
//
// It is not safe for concurrent use.
type ExpiryWatch struct {
	store *sqlite.Store
	// passed is the position of the last complete pass, and goal that of the current one.
	passed, goal ExpiryPosition
	pages        map[int64]int64 // the next expiry by page; 0: unknown
	due          []int64         // the pages that the current pass has yet to read
}

var skippedPagesQuery = `SELECT DISTINCT COALESCE((SELECT o.id FROM ` + chain.Records.At("d.branch", "d.lsn") + `), 0) / ?1
	FROM dead d
	WHERE d.reason = 'expired' AND d.last_us >= ?2`

// WatchExpiry returns a watch that continues after a position, which may be zero.
func WatchExpiry(ctx context.Context, store *sqlite.Store, after ExpiryPosition) (*ExpiryWatch, error) {
	w := &ExpiryWatch{store: store, passed: after, pages: map[int64]int64{}}

	// In this order, a record that the relay skips meanwhile is found by at least one of the queries.
	if err := store.Get(ctx, allSettledQuery, nil, &w.goal.LastID); err != nil {
		return nil, fmt.Errorf("find the first pending record: %w", err)
	}
	skipped, err := sqlite.RowIDs(ctx, store, "list expired records", skippedPagesQuery, expiryPage, after.RecordedUS)
	if err != nil && !sqlite.IsDamage(err) {
		return nil, err
	}

	for _, page := range skipped {
		w.pages[page] = 0
	}
	return w, nil
}

// Position covers all that Next has returned, provided that its last call has completed a pass.
func (w *ExpiryWatch) Position() ExpiryPosition { return w.passed }

// NextUS returns the steady time until which Next finds nothing, unless records are added. math.MaxInt64 means never.
func (w *ExpiryWatch) NextUS() int64 {
	nextUS := int64(math.MaxInt64)
	for _, us := range w.pages {
		nextUS = min(nextUS, us+expiryGrace.Microseconds())
	}
	return nextUS
}

// Next returns the newly expired records of one page. more is false once a pass over the pages is complete.
func (w *ExpiryWatch) Next(ctx context.Context) (list []Unsent, more bool, err error) {
	if len(w.due) == 0 {
		if err := w.startPass(ctx); err != nil {
			return nil, false, err
		}
	}

	if len(w.due) > 0 {
		if list, err = w.read(ctx, w.due[0]); err != nil {
			return nil, false, err
		}
		w.due = w.due[1:]
	}

	if len(w.due) == 0 {
		w.passed = w.goal
	}
	return list, len(w.due) > 0, nil
}

// startPass selects the pages that have new or newly expired records.
func (w *ExpiryWatch) startPass(ctx context.Context) error {
	var goal ExpiryPosition
	err := w.store.Get(ctx, "SELECT "+lastRecordID+", clock_us - ? FROM meta WHERE id = 1",
		[]any{expiryGrace.Microseconds()}, &goal.LastID, &goal.RecordedUS)
	if err != nil {
		return fmt.Errorf("find the last record: %w", err)
	}
	goal.UntilUS = w.store.SteadyUS() - expiryGrace.Microseconds()

	downtime := w.store.Downtime()
	if downtime.Suspect() {
		goal.UntilUS = w.passed.UntilUS
	}
	goal.Revisions = downtime.Revisions()
	if goal.Revisions != w.goal.Revisions {
		for page := range w.pages {
			w.pages[page] = 0
		}
	}

	for id := w.goal.LastID + 1; id <= goal.LastID; id += expiryPage - id%expiryPage {
		w.pages[id/expiryPage] = 0
	}
	w.goal = goal

	for page, nextUS := range w.pages {
		if nextUS <= goal.UntilUS {
			w.due = append(w.due, page)
		}
	}
	return nil
}

// read returns the records of a page that lie between the two positions, and notes when to read the page again.
func (w *ExpiryWatch) read(ctx context.Context, page int64) (list []Unsent, err error) {
	nextUS := int64(math.MaxInt64)
	downtime := w.store.Downtime()
	before, now := downtime.AsOf(w.passed.Revisions), downtime.AsOf(w.goal.Revisions)
	err = sqlite.EachRow(ctx, w.store, "list expiring records",
		`SELECT v.tenant, v.run, v.kind, v.destination, o.id, o.expires_us
		FROM outbox o
		CROSS JOIN record_state v ON v.id = o.id
		WHERE o.id >= ? AND o.id < ? AND o.expires_us IS NOT NULL AND v.state IN ('pending', 'expired')`,
		[]any{page * expiryPage, min((page+1)*expiryPage, w.goal.LastID+1)},
		func(rows *sql.Rows) error {
			var u Unsent
			var id, storedUS int64
			if err := rows.Scan(&u.Tenant, &u.Run, &u.Kind, &u.Destination, &id, &storedUS); err != nil {
				return scanDamage(ctx, err)
			}

			switch expiresUS := now.RecordExpiryUS(id, storedUS); {
			case id <= w.passed.LastID && before.RecordExpiryUS(id, storedUS) <= w.passed.UntilUS: // returned before
			case expiresUS <= w.goal.UntilUS:
				list = append(list, u)
			default:
				nextUS = min(nextUS, expiresUS)
			}
			return nil
		})
	if err != nil && !sqlite.IsDamage(err) { // the relay reports damage
		return nil, err
	}

	if nextUS == math.MaxInt64 {
		delete(w.pages, page)
	} else {
		w.pages[page] = nextUS
	}
	return list, nil
}
