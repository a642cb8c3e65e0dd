package tool

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"

	"postrider/internal/retry"
)

// eventReader filters a stream of server-sent events for the SDK. It forwards only complete JSON-RPC messages within the size
// limit, and no event IDs. It resumes a broken stream itself, because the SDK ends the whole session if that fails.
type eventReader struct {
	ctx      context.Context // the request's context
	link     *httpLink
	exchange *exchange
	pending  bytes.Buffer
	err      error // ends the stream

	body io.Closer // the body of the current connection
	r    *bufio.Reader

	lastID   string        // the ID of the last complete event that had one
	delay    time.Duration // the server's retry field
	failures int           // connections since the last event with a new ID
}

func (e *eventReader) use(body io.ReadCloser) { e.body, e.r = body, bufio.NewReader(body) }

func (e *eventReader) Close() error { return e.body.Close() }

func (e *eventReader) Read(p []byte) (int, error) {
	if e.pending.Len() == 0 {
		_, data, err := e.next()
		if err != nil {
			return 0, err
		}
		e.pending.WriteString("data: ")
		e.pending.Write(data)
		e.pending.WriteString("\n\n")
	}
	return e.pending.Read(p)
}

// next returns the next message, also as one line of JSON. The stream ends with the reply to its request.
func (e *eventReader) next() (msg jsonrpc.Message, data []byte, err error) {
	for msg == nil && e.err == nil {
		var broken bool
		if msg, data, broken, e.err = e.readEvent(); broken && e.resumable() {
			e.err = e.resume()
		}
	}
	if msg == nil {
		return nil, nil, e.err
	}

	if reply, ok := msg.(*jsonrpc.Response); ok && e.exchange.method != "" && reply.ID == e.exchange.id {
		e.err = io.EOF
	}
	return msg, data, nil
}

// readEvent reads one event. The message is nil if the event has none. broken means that err has ended the connection.
func (e *eventReader) readEvent() (msg jsonrpc.Message, data []byte, broken bool, err error) {
	message := e.link.session.server.spooler.newSpool()
	defer message.close()

	id := e.lastID
	var blank bool
	var readErr error
	for !blank && readErr == nil {
		blank, readErr = e.copyLine(message, &id)
	}
	if errors.Is(readErr, errOversized) {
		return nil, nil, false, readErr
	}

	if msg, data, err = e.exchange.decode(message); err != nil {
		return nil, nil, false, err
	}
	if msg == nil && readErr != nil { // the ID of a partial event must not count, or the server would skip that event
		return nil, nil, true, readErr
	}
	if id != e.lastID {
		e.lastID, e.failures = id, 0
	}
	return msg, data, false, nil
}

// copyLine reads one line in parts. It adds data to message, and stores an event ID in id.
func (e *eventReader) copyLine(message *spool, id *string) (blank bool, err error) {
	part, err := e.r.ReadSlice('\n')
	part = bytes.TrimRight(bytes.TrimPrefix(part, []byte(bom)), "\r\n")
	blank = len(part) == 0
	name, part, _ := bytes.Cut(part, []byte(":"))
	isData := string(name) == "data"

	switch value := bytes.TrimPrefix(part, []byte(" ")); {
	case err != nil || len(value) == 0:
	case string(name) == "id":
		*id = string(value)
	case string(name) == "retry":
		if ms, err := strconv.ParseUint(string(value), 10, 32); err == nil {
			e.delay = time.Duration(ms) * time.Millisecond
		}
	}

	for {
		if isData {
			_, _ = message.Write(bytes.TrimRight(part, "\r\n")) // never fails
		}
		if message.size() > e.link.session.server.maxFrame {
			e.exchange.oversized.Store(true)
			return false, errOversized
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return blank, err
		}
		part, err = e.r.ReadSlice('\n')
	}
}

// resumable reports whether the stream belongs to a request, and the server can continue it. Later protocol versions cannot.
func (e *eventReader) resumable() bool {
	version := e.link.version.Load()
	return e.exchange.method != "" && e.lastID != "" && version != nil && *version <= handshakeVersion
}

// resume replaces the connection by one that continues after the last event. That never repeats the request, so it tries
// until the request's context ends or the server refuses permanently.
func (e *eventReader) resume() error {
	_ = e.Close() // it has ended already

	for wait := e.delay; retry.Sleep(e.ctx, max(wait, e.link.session.server.pollDelay(e.failures))); {
		e.failures++
		body, err := e.link.openStream(e.ctx, e.lastID)
		if err == nil {
			e.use(body)
			return nil
		}

		wait = e.delay
		if status, ok := errors.AsType[*statusError](err); ok {
			if status.sessionGone() || status.noStream() {
				// Without the status as its cause, nobody takes this for a refusal of the request itself.
				err = fmt.Errorf("its stream broke, and resuming it failed with %s", status.Error())
				e.exchange.broken.Store(&err)
				return err
			}
			wait = max(wait, status.retryAfter)
		}
	}
	return context.Cause(e.ctx)
}

// openStream sends a GET for the stream that had the given event, or else for the messages that belong to no request.
func (l *httpLink) openStream(ctx context.Context, lastID string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "", nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "text/event-stream")
	if id := l.SessionID(); id != "" {
		req.Header.Set("Mcp-Session-Id", id)
	}
	if lastID != "" {
		req.Header.Set("Last-Event-ID", lastID)
	}

	resp, err := l.send(req, &exchange{})
	if err != nil {
		return nil, err
	}
	if mediaType(resp) != "text/event-stream" {
		_ = resp.Body.Close() // nothing was read
		return nil, &statusError{code: resp.StatusCode}
	}
	return resp.Body, nil
}

// noStream reports whether the response to a GET says that the server has no stream to offer.
func (s *statusError) noStream() bool {
	return s.code == http.StatusNoContent || s.code == http.StatusMethodNotAllowed || s.code == http.StatusNotImplemented
}
