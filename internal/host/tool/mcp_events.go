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
	limit    int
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
func (e *eventReader) next() (jsonrpc.Message, []byte, error) {
	var data []byte
	for {
		line, tail, err := readLine(e.r, e.limit)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, nil, err
		}
		line = bytes.TrimRight(bytes.TrimPrefix(line, []byte(bom)), "\r\n")
		if part, ok := bytes.CutPrefix(line, []byte("data:")); ok {
			if tail != nil || len(data)+len(part) > e.limit {
				e.exchange.oversized.Store(true)
				return nil, nil, errOversized
			}
			data = append(data, part...)
		}
		if len(line) == 0 || err != nil { // the end of an event
			if msg, err := jsonrpc.DecodeMessage(data); err == nil {
				return msg, data, nil
			}
			data = nil
		}
		if err != nil {
			return nil, nil, err
		}
	}
}
