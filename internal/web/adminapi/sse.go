package adminapi

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"postrider/internal/rawjson"
)

// A client must accept each chunk of a stream within writeTimeout. A large event may thus take longer on a slow link.
const (
	writeTimeout = 20 * time.Second
	writeChunk   = 32 << 10
)

// event is a server-sent event. Its name and its ID have no line breaks.
type event struct {
	name, id string
	data     []byte // JSON
}

// appendTo appends the event's frame. CR, LF and CRLF each end a line in an event stream, so each starts another data line. The
// client joins those with LF, which keeps the meaning: JSON has line breaks only between tokens.
func (e *event) appendTo(b []byte) []byte {
	b = fmt.Appendf(b, "event: %s\nid: %s\n", e.name, e.id)
	for rest := e.data; ; {
		i := bytes.IndexAny(rest, "\r\n")
		if i < 0 {
			return fmt.Appendf(b, "data: %s\n\n", rest)
		}
		b = fmt.Appendf(b, "data: %s\n", rest[:i])
		if bytes.HasPrefix(rest[i:], []byte("\r\n")) {
			i++
		}
		rest = rest[i+1:]
	}
}

// eventWriter writes a response of the type text/event-stream.
type eventWriter struct {
	ctx       context.Context // the request's context
	w         http.ResponseWriter
	positions bool // the client has asked for positions as events; see moveTo
	pending   []byte
	lastID    string
	lastWrite time.Time
}

func newEventWriter(ctx context.Context, w http.ResponseWriter, positions bool) *eventWriter {
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // otherwise nginx holds events back
	return &eventWriter{ctx: ctx, w: w, positions: positions}
}

// comment queues a line that clients ignore.
func (out *eventWriter) comment(text string) {
	out.pending = fmt.Appendf(out.pending, ": %s\n\n", text)
}

// moveTo queues an ID from which the client can resume, unless the client has that ID. Some libraries ignore an ID
// without data, so a client can ask for it as an event. That is not the default, because clients that do not check
// the names of events would misread it.
func (out *eventWriter) moveTo(id string) {
	if id == "" || id == out.lastID {
		return
	}

	out.lastID = id
	if out.positions {
		position := event{"position", id, append(rawjson.AppendField(nil, `{"cursor":`, id), '}')}
		out.pending = position.appendTo(out.pending)
	} else {
		out.pending = fmt.Appendf(out.pending, "id: %s\n\n", id)
	}
}

// send writes what is queued, followed by the batch. It returns false if the stream cannot go on.
func (out *eventWriter) send(b batch) bool {
	out.moveTo(b.start)
	for i := range b.events {
		out.pending, out.lastID = b.events[i].appendTo(out.pending), b.events[i].id
	}
	out.moveTo(b.position)
	response := http.NewResponseController(out.w)
	for chunk := range slices.Chunk(out.pending, writeChunk) {
		// Check the context after setting the deadline, which may have replaced the short one that is set when the context ends.
		if response.SetWriteDeadline(time.Now().Add(writeTimeout)) != nil || out.ctx.Err() != nil {
			return false
		}
		if _, err := out.w.Write(chunk); err != nil || response.Flush() != nil {
			return false
		}
		out.lastWrite = time.Now()
	}
	out.pending = nil
	return true
}
