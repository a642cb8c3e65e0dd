// Package httpapi serves the HTTP endpoints of a running process: metrics, health checks and the inputs API.
//
// Every process with HTTP enabled serves /metrics (for Prometheus), /livez (the process responds) and /readyz (the process is
// doing its work, with details in JSON). The readiness checks run on each request, so they reflect current progress and not
// just a successful start-up. These endpoints need no authentication and expose no secrets or payloads.
//
// A node also accepts JSON and CloudEvents under /v1/, as described in docs/http.md. A 202 response means that the input is
// durable. An input that is repeated with the same ID counts once, and its JSON is stored byte for byte. Memory use is
// bounded, however slow or numerous the clients are. On a loopback address the API is open to local programs, but not to web
// pages in a local browser. On any other address it requires a token. It never returns a payload.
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
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Server is an HTTP server with a bound listener. Clients that connect before Run is called wait until then.
type Server struct {
	listener net.Listener
	host     string // the host that was passed to Listen
	log      *slog.Logger
	limits   limits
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
	if !s.loopback() {
		log.Warn("metrics and health endpoints are open to the network", "addr", s.Addr())
	}
	return s, nil
}

// loopback reports whether the bound address is a loopback address. It ignores the host name, which may resolve to anything.
func (s *Server) loopback() bool {
	addr, err := netip.ParseAddrPort(s.Addr())
	return err == nil && addr.Addr().Unmap().IsLoopback()
}

// UseTLS makes the server accept only HTTPS. Call it before Run.
func (s *Server) UseTLS(c *Certificate) {
	s.listener = tls.NewListener(s.listener, &tls.Config{GetCertificate: c.forHandshake, NextProtos: []string{"http/1.1"}})
}

// Addr returns the bound host:port.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Close closes the listener of a server on which Run was never called.
func (s *Server) Close() error { return s.listener.Close() }

// Run serves requests until ctx is done, and then returns nil. Requests that are still in flight a second later are aborted.
// If in is nil, the inputs API is disabled. Run fails if in has no token and the address is not a loopback address.
func (s *Server) Run(ctx context.Context, metrics prometheus.Gatherer, in *Inputs, checks ...Check) error {
	if in != nil && in.Token == nil && !s.loopback() {
		return fmt.Errorf("accept inputs on %s: the address is open to the network, so a token is required", s.Addr())
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
		ErrorHandling:       promhttp.ContinueOnError, // if the database is unreadable, the other metrics may show why
		MaxRequestsInFlight: 4,
		Timeout:             10 * time.Second,
	}))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { writeText(w, "ok\n") })
	var running sync.WaitGroup
	checkers := make([]*checker, len(checks))
	for i, c := range checks {
		checkers[i] = &checker{Check: c, running: &running}
	}
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { serveReadiness(ctx, w, checkers) })
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { writeText(w, "/metrics\n/livez\n/readyz\n") })
	handler := http.Handler(mux)
	if in != nil {
		api := newInputAPI(*in, s.host, s.limits, s.log)
		handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.EscapedPath(), "/v1/") { // the mux would redirect IDs that contain dots and slashes
				api.ServeHTTP(w, r)
				return
			}
			mux.ServeHTTP(w, r)
		})
	}
	server := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: s.limits.headerTimeout,
		ReadTimeout:       s.limits.headerTimeout, // covers an unexpected body; readBody extends it for inputs
		WriteTimeout:      s.limits.writeTimeout,  // starts after the headers are read; writeJSON resets it
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug), // mostly caused by bad clients
		BaseContext:       func(net.Listener) context.Context { return ctx },
	}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(s.listener) }()
	select {
	case err := <-failed:
		return fmt.Errorf("serve HTTP on %s: %w", s.Addr(), err)
	case <-ctx.Done():
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := server.Shutdown(last); err != nil {
		_ = server.Close() // closes the remaining connections; an error is of no use during shutdown
	}
	checksDone := make(chan struct{})
	go func() { running.Wait(); close(checksDone) }()
	select {
	case <-checksDone:
	case <-last.Done(): // abandon checks that ignore their context; the process is exiting
	}
	if err := <-failed; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP on %s: %w", s.Addr(), err)
	}
	return nil
}

func writeText(w http.ResponseWriter, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = io.WriteString(w, body)
}
