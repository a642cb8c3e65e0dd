package adminapi

import (
	"context"
	"net/http"
	"time"

	"postrider/internal/ops"
	"postrider/internal/retry"
	"postrider/internal/web/httpapi"
)

const (
	streamPoll = 200 * time.Millisecond // the writer may be another process
	heartbeat  = 15 * time.Second       // keeps proxies from closing an idle stream, and reveals a dead client
)

// source reads the next events of a stream in one short use of the database.
type source func(ctx context.Context) (batch, error)

type batch struct {
	start    string // ID that resumes before the events; set only where the client could not otherwise return there
	events   []event
	position string // ID that resumes after the events, and after anything that was skipped
	more     bool   // read again at once
	end      bool   // the stream is complete
}

// parseStream reads the parameters of a route's source, and the one that all streams share.
func (rt *route) parseStream(q *request) (_ source, positions bool) {
	return rt.stream(q), q.flag("positions")
}

// serveStream sends a source's events until the source ends, the request's context ends or the client stops reading. It reads the
// first batch before the headers, so that a stream that cannot start gets a problem with the right status.
func (a *API) serveStream(w http.ResponseWriter, r *http.Request, next source, positions bool) *httpapi.Problem {
	if _, p := a.access.OpenStream(r); p != nil { // the slot is released when the request is done
		return p
	}

	ctx := r.Context()
	var b batch
	read := func(ctx context.Context) (err error) {
		b, err = next(ctx)
		return err
	}
	if p := a.useDatabase(ctx, databaseTimeout, read); p != nil {
		return p
	}
	if b.end && len(b.events) == 0 {
		w.WriteHeader(http.StatusNoContent) // tells a browser not to reconnect
		return nil
	}

	out := newEventWriter(ctx, w, positions)
	if r.Method == http.MethodHead {
		return nil
	}

	out.comment("open")
	for out.send(b) && !b.end && (b.more || retry.Sleep(ctx, streamPoll)) {
		if p := a.useDatabase(ctx, databaseTimeout, read); p != nil {
			out.send(batch{events: []event{{"error", out.lastID, ops.AppendJSON(nil, p)}}}) // sends nothing once ctx has ended
			break
		}
		if time.Since(out.lastWrite) >= heartbeat {
			out.comment("heartbeat")
		}
	}
	return nil
}
