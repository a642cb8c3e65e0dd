package httpapi

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"context"
	"io"
	"net/http"
	"strings"
)

// decompressor is the reader of a Content-Encoding.
type decompressor func(io.Reader) (io.ReadCloser, error)

// decompressorOf returns nil if the body is not compressed.
func decompressorOf(h http.Header) (decompressor, *Problem) {
	switch strings.ToLower(strings.Join(h.Values("Content-Encoding"), ",")) {
	case "", "identity", "utf-8": // some senders mistake the header for the charset
		return nil, nil
	case "gzip", "x-gzip":
		return func(r io.Reader) (io.ReadCloser, error) { return gzip.NewReader(r) }, nil
	case "deflate":
		return zlib.NewReader, nil
	}
	return nil, unsupported("Content-Encoding", "must be gzip or deflate")
}

// decompress returns up to maxBody bytes. A first pass only measures them, so a body that is too large takes no memory,
// and any other takes exactly what it has reserved.
func (open decompressor) decompress(ctx context.Context, body []byte, memory *reservation) ([]byte, *Problem) {
	size, p := open.copy(io.Discard, body)
	if p != nil {
		return nil, p
	}

	if p := memory.awaitDecoding(ctx, size); p != nil {
		return nil, p
	}
	if p := memory.grow(size); p != nil {
		return nil, p
	}

	out := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead)) // with less, it would grow to read the EOF
	_, p = open.copy(out, body)
	return out.Bytes(), p
}

// copy decompresses body into w, and stops once it exceeds maxBody.
func (open decompressor) copy(w io.Writer, body []byte) (size int64, _ *Problem) {
	r, err := open(bytes.NewReader(body))
	if err == nil {
		defer r.Close()
		size, err = io.Copy(w, io.LimitReader(r, maxBody+1))
	}

	switch {
	case size > maxBody:
		return 0, tooLarge()
	case err != nil:
		const invalid = "the body is not valid in its Content-Encoding"
		return 0, BadField("data", invalid).because(invalid)
	}
	return size, nil
}
