//go:build faults

package postgres

import (
	"bytes"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/internal/test/pgtest"
)

// proxy forwards connections to the shared server, and can disturb them.
type proxy struct {
	url string
	// freezeAfter permanently stops forwarding on a connection that has sent this many bytes, and keeps both sides open. 0: never.
	freezeAfter atomic.Int64
	// loseReply cuts the client off as it commits the next COPY. The commit still reaches the server.
	loseReply atomic.Bool
}

func newProxy(t *testing.T, db *pgtest.Database) *proxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	p := &proxy{url: strings.Replace(db.URL, server.Addr, l.Addr().String(), 1)}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			upstream, err := net.Dial("tcp", server.Addr)
			if err != nil {
				t.Error(err)
				return
			}
			wg.Go(func() { p.forward(client, upstream) })
			wg.Go(func() { io.Copy(client, upstream) })
			wg.Go(func() { <-t.Context().Done(); client.Close(); upstream.Close() })
		}
	})
	t.Cleanup(func() { l.Close(); wg.Wait() })
	return p
}

func (p *proxy) forward(client, upstream net.Conn) {
	b := make([]byte, 32<<10)
	for sent, copied := int64(0), false; ; {
		n, err := client.Read(b)
		if limit := p.freezeAfter.Load(); limit > 0 && sent+int64(n) > limit {
			return
		}
		if err != nil {
			upstream.Close()
			return
		}
		sent, copied = sent+int64(n), copied || bytes.Contains(b[:n], []byte("COPY "))
		if copied && bytes.Contains(b[:n], []byte("COMMIT\x00")) && p.loseReply.Swap(false) {
			client.Close()
			upstream.Write(b[:n])
			return
		}
		upstream.Write(b[:n])
	}
}
