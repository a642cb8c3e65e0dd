package httpapi

import (
	"container/list"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"postrider/internal/retry"
)

// connections limits the open connections of an http.Server.
type connections struct {
	limit   int
	log     *slog.Logger
	serving sync.WaitGroup // counts connections whose goroutine may still run a handler

	mu          sync.Mutex
	open        map[net.Conn]*list.Element // the element in idle, or nil if the connection is not idle
	idle        list.List                  // keep-alive connections between requests, longest idle first
	logThrottle retry.Throttle
}

func newConnections(limit int, log *slog.Logger) *connections {
	return &connections{limit: limit, log: log, open: map[net.Conn]*list.Element{}}
}

// track is the server's ConnState hook.
func (all *connections) track(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		all.serving.Add(1)
		excess := all.admit(c)
		if excess == c && all.logThrottle.Allow("refused") {
			all.log.Warn("refusing connections because too many are active", "limit", all.limit)
		}
		if encrypted, ok := excess.(*tls.Conn); ok {
			excess = encrypted.NetConn() // closing TLS writes an alert, which could block the accept loop
		}
		if excess != nil {
			_ = excess.Close() // the client may have closed it already
		}
	case http.StateActive, http.StateIdle:
		all.update(c, state)
	case http.StateClosed, http.StateHijacked:
		all.update(c, state)
		all.serving.Done()
	}
}

// admit adds a new connection. At the limit it returns the connection to close: the longest idle one, or else c.
func (all *connections) admit(c net.Conn) (excess net.Conn) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.open) >= all.limit {
		if all.idle.Len() == 0 {
			return c
		}
		excess, _ = all.idle.Remove(all.idle.Front()).(net.Conn)
		delete(all.open, excess)
	}
	all.open[c] = nil
	return excess
}

func (all *connections) update(c net.Conn, state http.ConnState) {
	all.mu.Lock()
	defer all.mu.Unlock()
	element, ok := all.open[c]
	if !ok {
		return // admit has returned it as excess
	}
	if element != nil {
		all.idle.Remove(element)
	}
	switch state {
	case http.StateIdle:
		all.open[c] = all.idle.PushBack(c)
	case http.StateActive:
		all.open[c] = nil
	default:
		delete(all.open, c)
	}
}
