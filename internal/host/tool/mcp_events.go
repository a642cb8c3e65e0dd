package tool

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
)

// eventReader filters a stream of server-sent events for the SDK. It forwards only complete JSON-RPC messages within the size
// limit, and no event IDs. The SDK then treats a broken stream as the failure of one request, and never resumes it.
type eventReader struct {
	io.Closer
	r        *bufio.Reader
	server   *server
	exchange *exchange
	pending  bytes.Buffer
}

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

// next returns the next message, also as one line of JSON.
func (e *eventReader) next() (msg jsonrpc.Message, data []byte, err error) {
	for msg == nil && err == nil {
		msg, data, err = e.readEvent()
	}
	return msg, data, err
}

// readEvent reads one event. The message is nil if the event has none.
func (e *eventReader) readEvent() (jsonrpc.Message, []byte, error) {
	message := e.server.spooler.newSpool()
	defer message.close()

	var blank bool
	var readErr error
	for !blank && readErr == nil {
		blank, readErr = e.copyLine(message)
	}
	if readErr != nil && !errors.Is(readErr, io.EOF) {
		return nil, nil, readErr
	}

	msg, data, err := e.exchange.decode(message)
	if msg == nil && err == nil {
		return nil, nil, readErr
	}
	return msg, data, err
}

// copyLine reads one line in parts, and adds it to message if it is data.
func (e *eventReader) copyLine(message *spool) (blank bool, err error) {
	part, err := e.r.ReadSlice('\n')
	part = bytes.TrimRight(bytes.TrimPrefix(part, []byte(bom)), "\r\n")
	blank = len(part) == 0
	part, isData := bytes.CutPrefix(part, []byte("data:"))

	for {
		if isData {
			_, _ = message.Write(bytes.TrimRight(part, "\r\n")) // never fails
		}
		if message.size() > e.server.maxFrame {
			e.exchange.oversized.Store(true)
			return false, errOversized
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return blank, err
		}
		part, err = e.r.ReadSlice('\n')
	}
}
