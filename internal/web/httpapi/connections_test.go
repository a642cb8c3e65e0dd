package httpapi

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/test/testkit"
)

func TestConnectionLimit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var log testkit.Log
		a := NewAccess(AccessOptions{Open: true})
		s := serveAdmin(t, Admin{Access: a, API: streamRoutes(a, untilCancelled)}, nil, func(s *Server) { s.limits.maxConnections, s.log = 3, log.Logger() })
		use := func(c net.Conn, path string) net.Conn {
			t.Helper()
			if resp := s.get(c, path, nil); path != "/stream" {
				io.Copy(io.Discard, resp.Body)
			}
			synctest.Wait()
			return c
		}
		isClosed := func(c net.Conn) bool {
			synctest.Wait()
			c.SetReadDeadline(time.Now())
			defer c.SetReadDeadline(time.Time{})
			_, err := c.Read(make([]byte, 1))
			return errors.Is(err, io.EOF)
		}
		stream, first, second := use(s.dial(), "/stream"), use(s.dial(), "/livez"), use(s.dial(), "/livez")
		use(first, "/livez")
		third := use(s.dial(), "/stream")
		if !isClosed(second) || isClosed(first) || isClosed(stream) {
			t.Fatal("a new connection must replace only the longest idle one")
		}
		use(first, "/stream")
		for range 3 {
			if !isClosed(s.dial()) || isClosed(first) || isClosed(third) || isClosed(stream) {
				t.Fatal("a new connection must be refused if none is idle")
			}
		}
		third.Close()
		synctest.Wait()
		use(s.dial(), "/stream")
		if !isClosed(s.dial()) || log.Count("refusing connections") != 1 {
			t.Errorf("the limit changed, or the log is wrong: %s", log.String())
		}
	})
}
