package node

import (
	"context"
	"errors"
	"log/slog"
	"net/url"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/record/control"
	"postrider/internal/web/console"
	"postrider/internal/web/httpapi"
)

// TLS makes a listener serve HTTPS instead of HTTP. The files are in PEM format. They are read for every connection, so
// a renewed certificate takes effect without a restart.
type TLS struct {
	CertFile string // the certificate, followed by any intermediate certificates
	KeyFile  string // the private key; must not be world-readable
}

// httpSecrets are the certificate and the tokens of a listener. Each is nil if its option is empty.
type httpSecrets struct {
	certificate *httpapi.Certificate
	inputToken  *httpapi.Token
	adminTokens *httpapi.AdminTokens
}

func readSecrets(t TLS, tokenFile, adminTokenFile string, log *slog.Logger) (s httpSecrets, err error) {
	if tokenFile != "" {
		if s.inputToken, err = httpapi.ReadToken(tokenFile); err != nil {
			return s, optionError("TokenFile", err)
		}
	}

	if adminTokenFile != "" {
		if s.adminTokens, err = httpapi.ReadAdminTokens(adminTokenFile, s.inputToken, log); err != nil {
			return s, optionError("AdminTokenFile", err)
		}
	}

	if (t.CertFile == "") != (t.KeyFile == "") {
		err = errors.New("CertFile and KeyFile must be set together")
	} else if t.CertFile != "" {
		s.certificate, err = httpapi.LoadCertificate(t.CertFile, t.KeyFile, log)
	}
	return s, optionError("TLS", err)
}

// httpServer collects the metrics and health checks of a process, and serves them if it has a listener.
type httpServer struct {
	metrics *prometheus.Registry
	checks  []httpapi.Check
	inputs  *httpapi.Inputs // nil for a relay or a fold
	// admin is zero for a relay. Otherwise its Access is set, and handlers may be added before serve.
	admin   httpapi.Admin
	server  *httpapi.Server  // nil if HTTP is off
	console *console.Console // nil if HTTP is off, and for a relay
}

// listen binds addr, unless it is "" or "off".
func listen(addr string, certificate *httpapi.Certificate, log *slog.Logger) (_ *httpServer, err error) {
	h := &httpServer{metrics: prometheus.NewRegistry()}
	h.metrics.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)

	if addr != "" && addr != "off" {
		if h.server, err = httpapi.Listen(addr, log); err != nil {
			return nil, optionError("Listen", err)
		}
		if certificate != nil {
			h.server.UseTLS(certificate)
		}
	}
	return h, nil
}

// setAccess completes o from the listener. Access is open only if the bound address is a loopback address.
func (h *httpServer) setAccess(publicURL string, o httpapi.AccessOptions) {
	if public, err := control.ParsePublicURL(publicURL); err == nil { // validate has reported any error
		o.PublicURL, _ = url.Parse(public)
	}

	o.Open = o.Open && h.server != nil && h.server.Loopback()
	if h.server != nil {
		o.ListenHost = h.server.Host()
	}
	h.admin.Access = httpapi.NewAccess(o)

	if o.AdminTokens != nil {
		h.watch("admin_tokens", o.AdminTokens.Health)
	}
}

func (h *httpServer) consoleURL() string {
	if h.server == nil || !h.admin.Access.Enabled() {
		return ""
	}
	return h.server.URL()
}

func (h *httpServer) logConsole(log *slog.Logger) {
	if url := h.consoleURL(); url != "" {
		log.Info("serving the console", "url", url)
	}
}

func (h *httpServer) addr() string {
	if h.server == nil {
		return ""
	}
	return h.server.Addr()
}

// check adds a readiness check that can pass, be degraded or fail.
func (h *httpServer) check(name string, f func(context.Context) (degraded string, err error)) {
	h.checks = append(h.checks, httpapi.Check{Name: name, Run: f})
}

// watch adds a readiness check that is listed only while it does not pass.
func (h *httpServer) watch(name string, f func(context.Context) (degraded string, err error)) {
	h.check(name, func(ctx context.Context) (degraded string, err error) {
		if degraded, err = f(ctx); degraded == "" && err == nil {
			return "", httpapi.ErrOmit
		}
		return degraded, err
	})
}

// require adds a readiness check that passes or fails.
func (h *httpServer) require(name string, f func(context.Context) error) {
	h.check(name, func(ctx context.Context) (string, error) { return "", f(ctx) })
}

// serve blocks until ctx ends, even if HTTP is off.
func (h *httpServer) serve(ctx context.Context) error {
	if h.server == nil {
		<-ctx.Done()
		return nil
	}

	if h.admin.Access != nil {
		h.server.UseAdmin(h.admin)
	}
	return h.server.Run(ctx, h.metrics, h.inputs, h.checks...)
}

// close releases the port if serve never ran.
func (h *httpServer) close() {
	if h.server != nil {
		_ = h.server.Close()
	}
}

// httpIngress connects the HTTP input routes to a node.
type httpIngress struct{ n *Node }

func (i httpIngress) Submit(ctx context.Context, in executor.Input) (executor.Submitted, error) {
	return i.n.executor.Submit(ctx, in)
}

func (i httpIngress) SubmitBatch(ctx context.Context, batch []executor.Input) ([]executor.Submitted, error) {
	return i.n.executor.SubmitBatch(ctx, batch)
}

func (i httpIngress) FindInput(ctx context.Context, tenant, run, id string) (query.InputInfo, error) {
	return query.FindInput(ctx, i.n.Store(), tenant, run, id)
}
