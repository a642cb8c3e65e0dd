package devbroker

import (
	"errors"
	"net"
	"sync"
	"time"
)

// listener replaces mochi's listener. It accepts and closes connections itself, and mochi only serves them.
type listener struct {
	establish func(net.Conn) // serves a connection until it ends

	mu     sync.Mutex
	addr   string
	l      net.Listener // nil while down
	closed bool
	conns  map[*conn]struct{}
	served sync.WaitGroup // accept loop and connections
}

func newListener(addr string, establish func(net.Conn)) *listener {
	return &listener{addr: addr, establish: establish, conns: map[*conn]struct{}{}}
}

func (ln *listener) address() string {
	ln.mu.Lock()
	defer ln.mu.Unlock()
	return ln.addr
}

func (ln *listener) up() error {
	ln.mu.Lock()
	defer ln.mu.Unlock()
	if ln.closed {
		return net.ErrClosed
	}
	if ln.l != nil {
		return nil
	}
	l, err := net.Listen("tcp", ln.addr)
	if err != nil {
		return err
	}
	ln.l, ln.addr = l, l.Addr().String()
	ln.served.Go(func() { ln.accept(l) })
	return nil
}

func (ln *listener) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // for example, out of file descriptors
			<-time.After(50 * time.Millisecond) // the next Accept reports whether the listener was closed meanwhile
			continue
		}
		client := newConn(c)
		ln.mu.Lock()
		if ln.l != l { // down was called during Accept
			ln.mu.Unlock()
			c.Close()
			return
		}
		ln.conns[client] = struct{}{}
		ln.served.Go(client.flush)
		ln.served.Go(func() { ln.serve(client) })
		ln.mu.Unlock()
	}
}

func (ln *listener) serve(c *conn) {
	ln.establish(c)
	c.release()
	c.Close()
	<-c.flushed
	close(c.ended)
	ln.mu.Lock()
	delete(ln.conns, c)
	ln.mu.Unlock()
}

// down closes the listener and all connections, and waits for their goroutines. After down(true), up fails.
func (ln *listener) down(forever bool) {
	ln.mu.Lock()
	ln.closed = ln.closed || forever
	if ln.l != nil {
		ln.l.Close()
		ln.l = nil
	}
	for c := range ln.conns {
		c.abort()
	}
	ln.mu.Unlock()
	ln.served.Wait()
}
