package adminapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/internal/web/httpapi"
)

// Events that one query reads. With data, each may include a state of 16 MiB.
const (
	eventsPerQuery         = 256
	eventsPerQueryWithData = 4
)

// activityID is the ID of an event in a run's activity. A status is not part of the run's history, so the ID also holds the
// checksum of the last status sent, which a resumed stream then does not repeat.
type activityID struct {
	cursor query.TailCursor
	status uint32
}

func (id activityID) String() string { return fmt.Sprintf("%s.%x", id.cursor, id.status) }

func parseActivityID(text string) (id activityID, ok bool) {
	cursor, status, _ := strings.Cut(text, ".")
	sum, _ := strconv.ParseUint(status, 16, 32) // an invalid part fails the comparison below
	id.cursor, _ = query.ParseTailCursor(cursor)
	id.status = uint32(sum)
	return id, id.String() == text
}

// activityReader follows one run.
type activityReader struct {
	store *sqlite.Store
	runPath
	last            int // steps and rewinds to start with, unless the stream is resumed
	data, untilDone bool

	positioned bool // cursor is set
	cursor     query.TailCursor
	statuses   ops.StatusFilter
}

func (a *API) activity(q *request) source {
	r := &activityReader{store: a.store, runPath: q.runPath(), last: int(q.number("last", 10, 0, maxLastEvents)), data: q.flag("data"), untilDone: q.flag("until_done")}
	field, text := q.resumeAt()
	if text == "" {
		r.statuses.Skip = r.last == 0
		return r.read
	}
	id, ok := parseActivityID(text)
	if !ok {
		q.refuse(field, "is not the ID of an event in a run's activity")
	}
	r.positioned, r.cursor, r.statuses.Last = true, id.cursor, id.status
	return r.read
}

const maxLastEvents = 1_000_000_000

func (r *activityReader) read(ctx context.Context) (b batch, err error) {
	if !r.positioned {
		if r.cursor, err = query.TailFrom(ctx, r.store, r.tenant, r.run, r.last); err != nil {
			return b, err
		}
		r.positioned, b.start = true, r.id(r.cursor)
	}

	limit := eventsPerQuery
	if r.data {
		limit = eventsPerQueryWithData
	}
	t, err := query.Tail(ctx, r.store, r.tenant, r.run, &r.cursor, limit, r.data)
	if err == nil {
		err = r.checkAgent(t.Agent)
	}
	if err != nil {
		return b, err
	}
	if t.Replaced {
		return b, problemError{httpapi.NewProblem(http.StatusGone,
			"the position is not in the history of run %s, which was removed and created again or restored from a backup; start a new stream", r.run)}
	}

	for i := range t.Events {
		e := &t.Events[i]
		b.events = append(b.events, event{e.Kind, r.id(e.Cursor), ops.Event(e, r.data)})
	}
	if r.statuses.Report(&t) {
		if err := ops.AddQueue(ctx, r.store, &t); err != nil {
			return b, err
		}
		b.events = append(b.events, event{"status", r.id(r.cursor), ops.Status(&t)})
	}

	b.position, b.more = r.id(r.cursor), t.More
	b.end = r.untilDone && !t.More && (t.Status == "done" || t.Status == "failed")
	return b, nil
}

func (r *activityReader) id(cursor query.TailCursor) string {
	return activityID{cursor, r.statuses.Last}.String()
}
