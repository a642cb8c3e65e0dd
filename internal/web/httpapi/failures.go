package httpapi

import (
	"net/http"
	"net/netip"
	"sync"
	"time"
)

// failureLimiter limits the rate of wrong tokens with a token bucket for each client. The zero value is ready.
type failureLimiter struct {
	mu     sync.Mutex
	fullAt map[netip.Prefix]time.Time // when each client's bucket is full again
}

// attempt returns how long the client must wait before its next token is considered. If that is 0, it records the attempt.
// Checking and recording are atomic, so concurrent guesses cannot exceed the burst. A correct token does not refill the
// bucket, because an operator's requests would then help an attacker behind the same proxy.
func (l *failureLimiter) attempt(client netip.Prefix, correct bool) (delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	fullAt, known := l.fullAt[client]
	if fullAt.Before(now) {
		fullAt = now
	}
	if delay = fullAt.Sub(now) - (failureBurst-1)*failureInterval; delay > 0 {
		return delay
	}
	if correct {
		return 0
	}
	if l.fullAt == nil {
		l.fullAt = map[netip.Prefix]time.Time{}
	}
	if !known && len(l.fullAt) >= maxFailureClients {
		l.evict()
	}
	l.fullAt[client] = fullAt.Add(failureInterval)
	return 0
}

// evict forgets the client with the fullest bucket, so that single failures from many addresses free no throttled client.
func (l *failureLimiter) evict() {
	var fullest netip.Prefix
	var earliest time.Time
	for client, at := range l.fullAt {
		if earliest.IsZero() || at.Before(earliest) {
			fullest, earliest = client, at
		}
	}
	delete(l.fullAt, fullest)
}

// clientOf returns the peer's IPv4 address, or its IPv6 /64, since one host can use all of that. Forwarding headers are
// ignored, because the client chooses them. Peers without an IP address share the zero Prefix.
func clientOf(r *http.Request) netip.Prefix {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	addr := peer.Addr().Unmap()
	client, _ := addr.Prefix(min(addr.BitLen(), 64))
	return client
}
