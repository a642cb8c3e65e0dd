package mqtt

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"postrider/internal/retry"
)

// Failover remembers which address of a cluster new connections try first. It keeps that address until a connection to it
// fails or is lost. The connections of a process share one Failover, so that only one of them waits for a hung server.
//
// The addresses are in random order. That spreads a fleet over the servers, and the clients of a failed server over the rest.
type Failover struct {
	addresses []*url.URL
	log       *slog.Logger
	throttle  retry.Throttle
	current   atomic.Int32 // index of the address to try first
	used      atomic.Int32 // index of the last address that worked; -1 if none has
}

// NewFailover returns the Failover for a list of addresses. It returns nil for a single address or an invalid list. log may
// be nil.
func NewFailover(list string, log *slog.Logger) *Failover {
	addresses, _ := ParseBrokers(list) // connecting reports the error
	if len(addresses) < 2 {
		return nil
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	f := &Failover{addresses: addresses, log: log}
	f.used.Store(-1)
	return f
}

// server is one address of a cluster. It is nil if the broker has only one address.
type server struct {
	*Failover
	index int32
}

func (s *server) host() string { return s.addresses[s.index].Host }

// failed makes new connections start with the next address, unless they have already left this one.
func (s *server) failed(err error) {
	s.current.CompareAndSwap(s.index, (s.index+1)%int32(len(s.addresses)))
	if s.throttle.Allow(s.host()) {
		s.log.Warn("a broker address failed; trying the next one", "address", s.host(), "err", err)
	}
}

// named adds the server's address to an error that lacks it.
func (s *server) named(err error) error {
	if s == nil || strings.Contains(err.Error(), s.host()+": ") {
		return err
	}
	return fmt.Errorf("%s: %w", s.host(), err)
}

// FirstWorking calls try with the options for each address of o.Broker, without a delay, until a call succeeds. If all fail,
// the error names each address, and wraps the failure that says most about the cluster.
func FirstWorking[T any](ctx context.Context, o Options, try func(Options) (T, error)) (result T, err error) {
	f := o.Failover
	if f == nil {
		if f = NewFailover(o.Broker, nil); f == nil {
			return try(o)
		}
	}

	var failures clusterError
	first, n := f.current.Load(), int32(len(f.addresses))
	for i := range n {
		s := &server{f, (first + i) % n}
		o.Broker, o.Failover, o.server = f.addresses[s.index].String(), nil, s
		o.Throttle = nil // a leader election looks like a quota, and would slow the node when it has to catch up

		if result, err = try(o); err == nil {
			if f.used.Swap(s.index) != s.index {
				f.log.Info("using a broker address", "address", s.host())
			}
			return result, nil
		}

		if ctx.Err() != nil {
			return result, s.named(context.Cause(ctx))
		}
		if _, local := errors.AsType[localError](err); local || errors.Is(err, ErrCredentials) {
			return result, err
		}
		s.failed(err)
		failures = append(failures, s.named(err))
	}
	return result, failures
}

// localError is a failure that another address would not solve.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

// clusterError holds the failure of each address.
type clusterError []error

func (e clusterError) Error() string {
	texts := make([]string, len(e))
	for i, err := range e {
		texts[i] = err.Error()
	}
	slices.Sort(texts)
	return fmt.Sprintf("all %d broker addresses failed: %s", len(e), strings.Join(texts, "; "))
}

// Unwrap returns the failure of the server that answered furthest. A server that is down must not hide that the others refuse
// a will, for example, or the relay would never connect without one.
func (e clusterError) Unwrap() error {
	rank := func(err error) int {
		refused, ok := errors.AsType[*RefusedError](err)
		switch {
		case errors.Is(err, ErrUnreachable):
			return 0
		case errors.Is(err, ErrTimeout), ok && refused.Code == codeUnavailable:
			return 1
		case errors.Is(err, ErrPeerClosed), errors.Is(err, ErrProtocol):
			return 2
		}
		return 3
	}
	return slices.MaxFunc(e, func(a, b error) int { return rank(a) - rank(b) })
}

// codeUnavailable is the return code of a CONNACK from a server that is unavailable.
const codeUnavailable = 3

// AvoidServer reports a failure that only the caller can see, such as a missing PUBACK. In a cluster, the next connection then
// starts with another address, and the result is err with this server's address. Otherwise it is err.
func (s *session) AvoidServer(err error) error {
	if s.server != nil {
		s.server.failed(err)
	}
	return s.server.named(err)
}
