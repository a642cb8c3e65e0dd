package httpapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"postrider/internal/errcode"
)

// maxBody is the maximum size of an input's data in bytes. It must match the executor's limit (TestLargestInput).
const maxBody = 8 << 20

// readBody reserves memory for the request body and reads it. The client may be slow, but may not stall.
func (i *inputAPI) readBody(w http.ResponseWriter, r *http.Request, memory *reservation) ([]byte, *Problem) {
	body := &deadlineReader{
		Reader:      r.Body,
		controller:  http.NewResponseController(w),
		idleTimeout: i.bodyIdleTimeout,
		deadline:    time.Now().Add(i.bodyTimeout),
	}
	if r.ContentLength < 0 {
		return readChunked(r.Context(), http.MaxBytesReader(w, io.NopCloser(body), maxBody), memory)
	}

	if p := memory.awaitUpload(r.Context(), r.ContentLength); p != nil {
		return nil, p
	}
	b := make([]byte, r.ContentLength)
	_, err := io.ReadFull(body, b)
	return b, readProblem(err)
}

// readChunked reads a body of unknown size. It reserves the maximum only once the body has proved to be large.
func readChunked(ctx context.Context, body io.Reader, memory *reservation) ([]byte, *Problem) {
	if p := memory.grow(smallBody); p != nil {
		return nil, p
	}
	b, err := io.ReadAll(io.LimitReader(body, smallBody+1))
	if err != nil || len(b) <= smallBody {
		return b, readProblem(err)
	}

	if p := memory.awaitUpload(ctx, maxBody); p != nil {
		return nil, p
	}
	b, err = io.ReadAll(io.MultiReader(bytes.NewReader(b), body))
	return b, readProblem(err)
}

// readProblem returns nil for a nil error.
func readProblem(err error) *Problem {
	switch _, large := errors.AsType[*http.MaxBytesError](err); {
	case large:
		return tooLarge()
	case errors.Is(err, os.ErrDeadlineExceeded):
		return NewProblem(http.StatusRequestTimeout, "timed out reading the request body")
	case err != nil:
		const truncated = "the request body is truncated or malformed"
		return BadField("data", truncated).because(truncated)
	}
	return nil
}

func tooLarge() *Problem {
	p := NewProblem(http.StatusRequestEntityTooLarge, "data: must be at most %d bytes %s", maxBody, errcode.Fixed.Advice())
	p.Field = "data"
	return p
}

// deadlineReader extends the connection's read deadline before each read. net/http clears it at the end of the body.
type deadlineReader struct {
	io.Reader
	controller  *http.ResponseController
	idleTimeout time.Duration
	deadline    time.Time
}

func (p *deadlineReader) Read(b []byte) (int, error) {
	deadline := time.Now().Add(p.idleTimeout)
	if deadline.After(p.deadline) {
		deadline = p.deadline
	}
	if err := p.controller.SetReadDeadline(deadline); err != nil {
		return 0, err
	}
	return p.Reader.Read(b)
}
