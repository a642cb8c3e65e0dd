package mqtt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/eclipse/paho.mqtt.golang/packets"
)

const (
	// closeTimeout is the time to send the DISCONNECT, and for the broker to close the connection.
	closeTimeout = 300 * time.Millisecond
	// pahoStopTimeout is the time for paho's goroutines to exit after the socket is closed.
	pahoStopTimeout = 200 * time.Millisecond
	// pahoSendTimeout is the time for paho to accept a packet. It waits this long if the connection has just ended.
	pahoSendTimeout = 2 * time.Second
	// maxString is in bytes. paho truncates a longer string, and would publish on the wrong topic.
	maxString = 65535
)

// session is one connection and the paho client that uses it. It ends in this order: conn ends with a reason; lost is
// closed; paho notices, stops its goroutines and fails its tokens; paho's connection-lost handler closes stopped.
type session struct {
	host    string  // host:port
	server  *server // nil unless the broker is a cluster
	paho    paho.Client
	conn    *conn
	present bool          // the broker had a stored session for this client
	stopped chan struct{} // closed when paho has stopped
	closing sync.Once

	mu   sync.Mutex
	err  error
	lost chan struct{}
}

// dial connects and waits for the CONNACK. deliver receives the messages, which may start to arrive before dial returns.
func dial(ctx context.Context, o Options, clean bool, deliver func(*session, Message)) (*session, error) {
	u, err := o.prepare()
	if err != nil {
		return nil, err
	}
	s, err := connect(ctx, u, o.withDefaults(), clean && !o.KeepSession, deliver)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", u.Host, err)
	}
	return s, nil
}

func connect(parent context.Context, u *url.URL, o Options, clean bool, deliver func(*session, Message)) (*session, error) {
	o.handshake = startHandshake(parent, o.ConnectTimeout)
	defer o.handshake.stop()
	ctx := o.handshake.ctx

	// explain returns the caller's cancellation cause or the timeout, if either applies, instead of the resulting I/O error.
	explain := func(err error) error {
		switch {
		case parent.Err() != nil:
			return context.Cause(parent)
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		return err
	}

	l, err := openTransport(ctx, u, o)
	if err != nil {
		if timeout := net.Error(nil); !errors.As(err, &timeout) || !timeout.Timeout() {
			err = fmt.Errorf("%w: %w", ErrUnreachable, err)
		} else {
			err = fmt.Errorf("%w: %w", ErrTimeout, err)
		}
		return nil, explain(err)
	}

	s := &session{host: u.Host, server: o.server, stopped: make(chan struct{}), lost: make(chan struct{})}
	s.conn = newConn(l, o, s.fail)
	if o.subscriber != nil {
		s.conn.awaitConsumer = func(size int) { o.subscriber.awaitConsumer(s, size) }
	}
	s.conn.deliver = func(m Message) { deliver(s, m) }
	s.paho = paho.NewClient(s.pahoOptions(u, o, clean))

	o.handshake.progress()
	start := time.Now()
	token := s.paho.Connect().(*paho.ConnectToken)
	select {
	case <-token.Done():
	case <-ctx.Done():
		s.conn.abort() // ends paho's wait for the CONNACK
		<-token.Done()
	}

	err = token.Error()
	if code := byte(max(s.conn.connack.Load()-1, 0)); code != packets.Accepted {
		if err == nil { // paho treats an unknown return code as success
			s.Kill()
		}
		err = o.refusedError(code)
	} else if reason := s.Err(); err != nil && reason != nil {
		err = reason
	}

	switch {
	case err != nil:
		s.conn.abort()
		// If the broker closed before sending any MQTT data, suggest a cause. The error often has none, because the reset
		// may arrive before the TLS alert that gives the reason.
		if errors.Is(err, ErrPeerClosed) && s.conn.lastRead.Load() == 0 {
			hint := "this port requires TLS (tls://)"
			if encrypted(u) {
				hint = "the client certificate is missing or was rejected"
			}
			err = fmt.Errorf("%w; perhaps %s", err, hint)
		}
		return nil, explain(err)
	case ctx.Err() != nil:
		s.Kill()
		return nil, explain(ErrTimeout)
	}

	s.present = token.SessionPresent()
	s.conn.startKeepAlive(time.Since(start))
	return s, nil
}

// pahoOptions configures paho. Each setting was measured: other values lose data or hang.
func (s *session) pahoOptions(u *url.URL, o Options, clean bool) *paho.ClientOptions {
	p := paho.NewClientOptions()
	p.Servers = []*url.URL{u}
	p.SetClientID(o.ClientID).SetUsername(o.Username).SetPassword(o.Password)
	p.SetProtocolVersion(4) // otherwise paho retries with 3.1 after any failure, doubling timeouts and failed logins
	p.SetCleanSession(clean)
	// With reconnects or a store, a token can succeed although no PUBACK arrived (TestDeliveryNeedsPuback).
	p.SetAutoReconnect(false).SetConnectRetry(false).SetResumeSubs(false).SetStore(noStore{})
	p.SetKeepAlive(0)                                               // conn sends the pings
	p.SetWriteTimeout(pahoSendTimeout)                              // the default is 30 s
	p.SetConnectTimeout((handshakeTimeouts + 1) * o.ConnectTimeout) // the context must expire first
	p.SetLogger(slog.New(slog.DiscardHandler))                      // the default formats several lines for each packet, and discards them
	p.SetCustomOpenConnectionFn(func(*url.URL, paho.ClientOptions) (net.Conn, error) { return s.conn, nil })
	p.SetConnectionLostHandler(func(_ paho.Client, reason error) { // runs after paho has stopped and failed its tokens
		s.fail(fmt.Errorf("%w: %w", ErrProtocol, reason)) // no-op if conn has already reported a reason
		close(s.stopped)
	})
	if w := o.Will; w != nil {
		p.SetBinaryWill(w.Topic, w.Payload, 1, w.Retain)
	}
	return p
}

// fail sets the reason once and closes lost. In a cluster, a lost connection first moves the next one to another address.
func (s *session) fail(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return
	}
	if s.conn.connack.Load() == 1+packets.Accepted && !errors.Is(reason, ErrClosed) { // FirstWorking reports a failure to connect
		reason = s.AvoidServer(reason)
	}
	s.err = reason
	close(s.lost)
}

// Lost returns a channel that is closed when the connection ends for any reason. Deliveries in flight fail shortly after.
func (s *session) Lost() <-chan struct{} { return s.lost }

// Err returns nil until Lost is closed, and then the reason that the connection ended. The error wraps ErrPeerClosed,
// ErrTimeout, ErrClosed or ErrProtocol, or is another network error or a *SubscribeError.
func (s *session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// submit passes a request to paho. If the process stalls for pahoSendTimeout, paho may give up before it has taken the
// packet. submit then repeats the request, unless the connection has ended. paho has no sentinel for that error.
func (s *session) submit(request func() paho.Token) paho.Token {
	for {
		t := request()
		if err := t.Error(); err == nil || !strings.HasSuffix(err.Error(), " was broken by timeout") || s.Err() != nil {
			return t
		}
	}
}

// Close sends all queued messages and acknowledgements, then a DISCONNECT, which stops the broker from publishing the will.
// It waits for the broker to close the connection, but not for PUBACKs, and returns within 500 ms. It is safe to call Close
// more than once, or after the connection is lost.
func (s *session) Close() {
	s.closing.Do(func() {
		s.fail(ErrClosed)
		timeout := closeTimeout
		if hooks := s.conn.o.hooks; hooks != nil {
			timeout = cmp.Or(hooks.closeTimeout, timeout)
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		s.conn.shutdown(ctx)
	})
	s.waitForPaho()
}

// Kill closes the connection immediately and discards unsent data. The broker publishes the will.
func (s *session) Kill() {
	s.fail(ErrClosed)
	s.conn.abort()
	s.waitForPaho()
}

// waitForPaho waits until paho's goroutines have exited. The timeout only guards against paho failing to stop.
func (s *session) waitForPaho() {
	limit := time.NewTimer(pahoStopTimeout)
	defer limit.Stop()
	select {
	case <-s.stopped:
	case <-limit.C:
	}
}

// noStore is a paho store that keeps nothing, so that paho never resends a packet on its own.
type noStore struct{}

func (noStore) Open()                             {}
func (noStore) Put(string, packets.ControlPacket) {}
func (noStore) Get(string) packets.ControlPacket  { return nil }
func (noStore) All() []string                     { return nil }
func (noStore) Del(string)                        {}
func (noStore) Close()                            {}
func (noStore) Reset()                            {}
