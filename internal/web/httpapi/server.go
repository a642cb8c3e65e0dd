package httpapi

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"postrider/internal/retry"
)

// Server is an HTTP server with a bound listener. Clients that connect before Run is called wait until then.
type Server struct {
	listener net.Listener
	host     string // the host that was passed to Listen
	log      *slog.Logger
	limits   limits
	tls      bool
	admin    Admin // zero for a relay

	readiness atomic.Pointer[readinessFunc] // nil unless Run is running
}

// Listen binds addr (host:port; an empty host means 127.0.0.1). A nil log disables logging.
func Listen(addr string, log *slog.Logger) (*Server, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	log = log.With("component", "http")

	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("listen for HTTP on %q: %w", addr, err)
	}
	if host == "" {
		host = "127.0.0.1" // omitting the host must not expose the server to the network
	}

	l, err := net.Listen("tcp", net.JoinHostPort(host, port))
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("listen for HTTP: %s is in use by another program: %w", net.JoinHostPort(host, port), syscall.EADDRINUSE)
	}
	if err != nil {
		return nil, fmt.Errorf("listen for HTTP: %w", err)
	}

	s := &Server{listener: l, host: host, log: log, limits: defaultLimits}
	if !s.Loopback() {
		log.Warn("metrics and health endpoints are open to the network", "addr", s.Addr())
	}
	return s, nil
}

// Loopback reports whether the bound address is a loopback address. It ignores the host name, which may resolve to anything.
func (s *Server) Loopback() bool {
	addr, err := netip.ParseAddrPort(s.Addr())
	return err == nil && addr.Addr().Unmap().IsLoopback()
}

// UseTLS makes the server accept only HTTPS. Call it before Run.
func (s *Server) UseTLS(c *Certificate) {
	s.tls = true
	s.listener = tls.NewListener(s.listener, &tls.Config{GetCertificate: c.forHandshake, NextProtos: []string{"http/1.1"}})
}

// UseAdmin adds the admin routes and the console. Call it once, after UseTLS and before Run.
func (s *Server) UseAdmin(a Admin) {
	s.admin = a
	if a.Access.RequiresLogin() && !s.Loopback() && !s.tls {
		s.log.Warn("the admin token and session cookies cross the network unencrypted", "addr", s.Addr(),
			"hint", "use --tls-cert and --tls-key, or a reverse proxy that ends TLS")
	}
}

// Host returns the host that was passed to Listen.
func (s *Server) Host() string { return s.host }

// URL returns the server's root URL, with a trailing slash. If the server listens on all addresses, the URL is for loopback.
func (s *Server) URL() string {
	u := url.URL{Scheme: "http", Path: "/"}
	if s.tls {
		u.Scheme = "https"
	}
	host := s.host
	if ip, _ := netip.ParseAddr(host); ip == netip.IPv6Unspecified() {
		host = "::1"
	} else if ip.Unmap().IsUnspecified() {
		host = "127.0.0.1"
	}
	_, port, _ := net.SplitHostPort(s.Addr())
	u.Host = net.JoinHostPort(host, port)
	return u.String()
}

// Readiness returns what /readyz reports, and shares the checks in flight with it. The status is failing unless Run is running.
func (s *Server) Readiness(ctx context.Context) Readiness {
	if readiness := s.readiness.Load(); readiness != nil {
		return (*readiness)(ctx)
	}
	return Readiness{Status: statusFailing, Checks: []CheckResult{{"http", statusFailing, "the server is not running"}}}
}

// Addr returns the bound host:port.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Close closes the listener of a server on which Run was never called.
func (s *Server) Close() error { return s.listener.Close() }

// handlerExitTimeout limits how long Run waits for handlers after it has cancelled their contexts and closed their connections.
const handlerExitTimeout = 5 * time.Second

// Run serves requests until ctx is done, and then returns nil. The contexts of all requests end with ctx, and connections that
// are still in use a second later are closed. Run then waits for the handlers, so that the caller can close the database.
//
// If in is nil, the inputs API is disabled. Run fails if inputs or admin access need no token and the address is not a
// loopback address.
func (s *Server) Run(ctx context.Context, metrics prometheus.Gatherer, in *Inputs, checks ...Check) error {
	if in != nil && in.Token == nil && !s.Loopback() {
		return fmt.Errorf("accept inputs on %s: the address is open to the network, so a token is required", s.Addr())
	}
	if s.admin.Access != nil && s.admin.Access.o.Open && !s.Loopback() {
		return fmt.Errorf("allow admin access on %s: the address is open to the network, so a token is required", s.Addr())
	}
	if in != nil && in.Token == nil && s.admin.Access != nil {
		s.explainMissingInputToken(s.admin.Access.o)
	}

	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if access := s.admin.Access; access != nil && access.RequiresLogin() {
		watching.Go(func() { access.o.AdminTokens.watch(ctx) })
	}

	var runningChecks sync.WaitGroup
	readiness := newReadiness(ctx, checks, &runningChecks)
	s.readiness.Store(&readiness)
	conns := newConnections(s.limits.maxConnections, s.log)
	server := &http.Server{
		Handler:           s.logPanics(s.newRouter(s.monitoring(ctx, metrics), in)),
		ReadHeaderTimeout: s.limits.headerTimeout,
		ReadTimeout:       s.limits.headerTimeout, // covers an unexpected body; readBody extends it for inputs
		WriteTimeout:      s.limits.writeTimeout,  // starts after the headers are read; WriteBody resets it
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug), // mostly caused by bad clients
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ConnState:         conns.track,
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(s.listener); cancel() }()
	<-ctx.Done()

	last, cancelLast := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancelLast()
	if err := server.Shutdown(last); err != nil {
		_ = server.Close() // closes the remaining connections; an error is of no use during shutdown
	}
	err := <-served
	exit, cancelExit := context.WithTimeout(context.WithoutCancel(ctx), handlerExitTimeout)
	defer cancelExit()
	if !await(exit, &conns.serving) {
		s.log.Warn("abandoning requests that did not end at shutdown")
	}
	s.readiness.Store(nil)
	await(last, &runningChecks) // abandons checks that ignore their context; the process is exiting
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP on %s: %w", s.Addr(), err)
	}
	return nil
}

// explainMissingInputToken logs at the start what senders without a token would otherwise learn only from a 401.
func (s *Server) explainMissingInputToken(o AccessOptions) {
	const hint = "give senders a token with --token-file"
	switch {
	case o.AdminTokens != nil:
		s.log.Info("inputs over HTTP need an admin token with full access", "hint", hint)
	case o.PublicURL != nil:
		s.log.Warn("refusing all inputs over HTTP, because the node has a public URL and no token", "hint", hint)
	}
}

// logPanics logs a panic of next as an error, and aborts the response. net/http would report it only to ErrorLog.
func (s *Server) logPanics(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		func() {
			defer retry.Recover(&err)
			next.ServeHTTP(w, r)
		}()

		if err != nil {
			s.log.Error("a request failed", "method", r.Method, "path", r.URL.Path, "err", err)
			panic(http.ErrAbortHandler)
		}
	})
}

// await reports whether the group finished before ctx ended.
func await(ctx context.Context, group *sync.WaitGroup) bool {
	done := make(chan struct{})
	go func() { group.Wait(); close(done) }()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *Server) newRouter(monitoring http.Handler, in *Inputs) *router {
	rt := &router{Admin: s.admin, monitoring: monitoring}
	if rt.Access == nil {
		rt.Access = NewAccess(AccessOptions{})
	}
	if in != nil {
		rt.inputs = newInputAPI(*in, rt.Admin, s.host, s.limits, s.log)
	}
	return rt
}

// monitoring returns the routes that need no token. ctx is the server's context.
func (s *Server) monitoring(ctx context.Context, metrics prometheus.Gatherer) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
		ErrorHandling:       promhttp.ContinueOnError, // if the database is unreadable, the other metrics may show why
		MaxRequestsInFlight: 4,
		Timeout:             10 * time.Second,
	}))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { writeText(w, "ok\n") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { writeReadiness(w, s.Readiness(ctx)) })
	index := "/metrics\n/livez\n/readyz\n"
	if access := s.admin.Access; access != nil && !access.Enabled() {
		index += "To enable the console, " + howToEnable + "\n"
	} else if s.admin.Console != nil {
		index += "For the console, open this URL in a browser.\n"
	}
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { writeText(w, index) })
	return mux
}

func writeText(w http.ResponseWriter, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = io.WriteString(w, body)
}
