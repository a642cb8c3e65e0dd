// Package devbroker is an in-process MQTT broker for `postrider dev` and for tests. It runs mochi behind its own listener,
// because mochi's listener has data races and panics when clients connect and disconnect concurrently.
//
// Unlike mochi with its defaults, it queues up to 65,535 QoS 1 messages (one per packet ID) in memory for each persistent
// session, and delivers them in order when the client reconnects; see sessions.go.
//
// These limitations remain:
//
//   - All state is lost when the process exits.
//   - Once an offline session has 65,535 queued messages, further messages are acknowledged and then dropped. Dropped counts
//     them, and the broker logs a warning.
//   - Messages published while a client is reconnecting may overtake older messages that are still queued for it.
//   - A will may be delivered before messages that were queued earlier.
//   - A client that both publishes and receives on one persistent session loses messages.
//   - There are no $SYS topics, and MQTT 5's timed features (will delay, session expiry) have no effect.
//
// This is enough for a development machine, and the fold tolerates all of it.
package devbroker

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"sync"
	"syscall"

	mochi "github.com/mochi-mqtt/server/v2"

	"postrider/internal/freeport"
)

// Broker is a running broker. It has no authentication and accepts every client.
type Broker struct {
	server      *mochi.Server
	releasePort func() // ends the reservation of an automatic port
	sessions    *sessions
	listener    *listener
	close       sync.Once
}

// Start listens on addr (host:port; an empty host means 127.0.0.1) and serves until Close. An empty addr chooses a free
// loopback port, which on Linux stays reserved while the broker is down. A nil log disables logging.
func Start(addr string, log *slog.Logger) (*Broker, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	log = log.With("component", "devbroker")

	var err error
	releasePort := func() {}
	if addr == "" {
		if addr, releasePort, err = freeport.Reserve(); err != nil {
			return nil, fmt.Errorf("start broker: %w", err)
		}
	}

	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("broker address %q: %w", addr, err)
	}
	if host == "" {
		host = "127.0.0.1" // omitting the host must not expose an unauthenticated broker to the network
	}

	limits := mochi.NewDefaultServerCapabilities()
	limits.MaximumInflight = math.MaxUint16
	limits.ReceiveMaximum = math.MaxUint16
	limits.MaximumClientWritesPending = math.MaxUint16 + 1 // holds every message in flight, so a slow reader loses none
	limits.MaximumMessageExpiryInterval = 0                // no expiry; the default drops messages older than a day
	server := mochi.New(&mochi.Options{
		Capabilities:             limits,
		ClientNetReadBufferSize:  16 << 10,
		ClientNetWriteBufferSize: 16 << 10,
		Logger:                   slog.New(slog.DiscardHandler), // mochi would log payloads
	})

	b := &Broker{server: server, releasePort: releasePort, sessions: &sessions{server: server, log: log}}
	if err := server.AddHook(b.sessions, nil); err != nil {
		releasePort()
		return nil, fmt.Errorf("start broker: %w", err)
	}

	// server.Serve is not called. Its listeners have data races, and every second its event loop stops the world to collect
	// $SYS statistics and sorts the queued messages of every session.
	b.listener = newListener(net.JoinHostPort(host, port), func(c net.Conn) { _ = server.EstablishConnection("gate", c) })
	if err := b.Up(); err != nil {
		b.Close()
		return nil, err
	}

	log.Info("broker listening", "addr", b.Addr())
	if ip := net.ParseIP(host); host != "localhost" && !ip.IsLoopback() {
		log.Warn("broker is open to the network without authentication", "addr", b.Addr())
	}
	return b, nil
}

// Addr returns the broker's host:port, even while the broker is down.
func (b *Broker) Addr() string { return b.listener.address() }

// URL returns the broker's address as a tcp:// URL for clients.
func (b *Broker) URL() string { return "tcp://" + b.Addr() }

// Dropped returns the number of messages that were acknowledged to the publisher but dropped for a subscriber.
func (b *Broker) Dropped() int64 { return b.sessions.droppedTotal() }

// Down stops listening, closes all connections, and waits for their handlers to return. Persistent sessions are kept.
func (b *Broker) Down() { b.listener.down(false) }

// Up listens on the same port again.
func (b *Broker) Up() error {
	err := b.listener.up()
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("broker: %s is in use by another program: %w", b.Addr(), err)
	}
	if err != nil {
		return fmt.Errorf("broker: %w", err)
	}
	return nil
}

// Close stops the broker and discards its sessions. It is safe to call more than once.
func (b *Broker) Close() {
	b.close.Do(func() {
		b.listener.down(true) // mochi's own shutdown panics if clients connect meanwhile, and hangs on a client that does not read
		_ = b.server.Close()
		b.releasePort()
	})
}
