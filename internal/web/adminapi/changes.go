package adminapi

import (
	"context"
	"errors"

	"postrider/fold"
	"postrider/internal/web/httpapi"
)

// feedReader reads the change feed from a request's position. Its cursors are the feed's own, so a client can move between the
// list, the stream and the command line.
type feedReader struct {
	fold   *fold.Fold
	filter fold.EventFilter
	field  string // the part of the request that had the cursor
	at     fold.Cursor
}

// feedEnd stands for the cursor at the end of the feed.
const feedEnd = "now"

// read examines up to limit changes, advances past them, and returns those that match the filter. moved is false only if the
// reader was at the end of the feed, with an actual cursor.
func (r *feedReader) read(ctx context.Context, limit int) (matching []fold.Change, moved bool, err error) {
	if r.at == feedEnd {
		r.at, err = r.fold.LastCursor(ctx)
		return nil, true, err
	}
	changes, err := r.fold.Changes(ctx, r.at, limit)
	if errors.Is(err, fold.ErrInvalidCursor) {
		return nil, false, problemError{httpapi.BadField(r.field, "is not the cursor of a change, or %s", feedEnd)}
	}
	if err != nil {
		return nil, false, err
	}
	for _, c := range changes {
		if r.at = c.Cursor; r.filter.Matches(&c) {
			matching = append(matching, c)
		}
	}
	return matching, len(changes) > 0, nil
}

// listChanges returns a cursor whenever it has advanced, even at the end of the feed, because the client needs it to poll.
func (a *API) listChanges(q *request) operation {
	limit := q.limit()
	r := feedReader{fold: a.fold, filter: q.eventFilter(), field: "cursor", at: fold.Cursor(q.optional("cursor"))}
	return func(ctx context.Context) ([]byte, error) {
		changes, moved, err := r.read(ctx, limit)
		if !moved {
			return listJSON(nil, nil), err
		}
		items := make([][]byte, len(changes))
		for i := range changes {
			items[i] = changes[i].AppendJSON(nil)
		}
		return listJSON(items, string(r.at)), err
	}
}

func (a *API) followChanges(q *request) source {
	field, at := q.resumeAt()
	r := feedReader{fold: a.fold, filter: q.eventFilter(), field: field, at: fold.Cursor(at)}
	return func(ctx context.Context) (b batch, err error) {
		var changes []fold.Change
		changes, b.more, err = r.read(ctx, maxLimit)
		for i := range changes {
			c := &changes[i]
			b.events = append(b.events, event{string(c.Op), string(c.Cursor), c.AppendJSON(nil)})
		}
		b.position = string(r.at)
		return b, err
	}
}
