package httpapi

import (
	"errors"
	"io"
	"net/http"
	"os"
	"time"
)

// maxBody is the most data that an input may have. TestLargestInput.
const maxBody = 8 << 20

// read takes a body in, of a client that may be slow, but not silent.
func (i *inputs) read(w http.ResponseWriter, r *http.Request) (b []byte, p *problem) {
	body := &patient{Reader: r.Body, c: http.NewResponseController(w), silence: i.silence, end: time.Now().Add(i.body)}
	var err error
	if r.ContentLength >= 0 {
		b = make([]byte, r.ContentLength)
		_, err = io.ReadFull(body, b)
	} else {
		b, err = io.ReadAll(http.MaxBytesReader(w, io.NopCloser(body), maxBody))
	}
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return nil, tooLarge()
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, newProblem(http.StatusRequestTimeout, "the body did not come in time")
	case err != nil:
		return nil, badField("data", "the body ends too early, or is no HTTP")
	}
	return b, nil
}

func tooLarge() *problem {
	p := newProblem(http.StatusRequestEntityTooLarge, "data: an input has at most %d bytes", maxBody)
	p.Field = "data"
	return p
}

// patient moves the deadline of a connection with each read. At the end of the body net/http takes it away.
type patient struct {
	io.Reader
	c       *http.ResponseController
	silence time.Duration
	end     time.Time
}

func (p *patient) Read(b []byte) (int, error) {
	deadline := time.Now().Add(p.silence)
	if deadline.After(p.end) {
		deadline = p.end
	}
	if err := p.c.SetReadDeadline(deadline); err != nil {
		return 0, err
	}
	return p.Reader.Read(b)
}
