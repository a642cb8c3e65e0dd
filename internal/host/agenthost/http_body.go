package agenthost

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
)

var errLongResponse = fmt.Errorf("the response is longer than %d bytes", maxFrame)

// readResponse returns a body of at most maxFrame bytes. It measures a compressed body before it allocates the result.
// With the decompression of net/http, a few kilobytes would make each step in flight buffer maxFrame bytes and then fail.
func readResponse(resp *http.Response) ([]byte, error) {
	sent, err := io.ReadAll(io.LimitReader(resp.Body, maxFrame+1))
	switch {
	case len(sent) > maxFrame:
		return nil, errLongResponse
	case err != nil, len(sent) == 0, !strings.EqualFold(resp.Header.Get("Content-Encoding"), "gzip"):
		return sent, err
	}

	r, err := gzip.NewReader(bytes.NewReader(sent))
	if err != nil {
		return nil, err
	}
	size, err := io.Copy(io.Discard, io.LimitReader(r, maxFrame+1))
	if err != nil {
		return nil, err
	}
	if size > maxFrame {
		return nil, errLongResponse
	}

	if err := r.Reset(bytes.NewReader(sent)); err != nil {
		return nil, err
	}
	body := make([]byte, size)
	_, err = io.ReadFull(r, body)
	return body, err
}
