package httpapi

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type failingCollector struct{ desc *prometheus.Desc }

func (b failingCollector) Describe(ch chan<- *prometheus.Desc) { ch <- b.desc }
func (b failingCollector) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.NewInvalidMetric(b.desc, errors.New("cannot be read"))
}

// A failing collector must not suppress the other metrics, which may explain the failure.
func TestFailingCollectorDoesNotSuppressOtherMetrics(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: "good", Help: "It is."})
	g.Set(17)
	reg.MustRegister(g, failingCollector{prometheus.NewDesc("bad", "It is.", nil, nil)})
	code, body, header := serveMonitoring(t, reg)("GET", "/metrics")
	if code != 200 || !strings.Contains(body, "\ngood 17\n") || strings.Contains(body, "bad") {
		t.Errorf("%d %s", code, body)
	}
	if !strings.HasPrefix(header.Get("Content-Type"), "text/plain") {
		t.Errorf("content type %s", header.Get("Content-Type"))
	}
}

func TestMonitoringRoutesAreReadOnly(t *testing.T) {
	t.Parallel()
	do := serveMonitoring(t, prometheus.NewRegistry())
	for _, path := range []string{"/metrics", "/livez", "/readyz"} {
		if code, _, _ := do("POST", path); code != http.StatusMethodNotAllowed {
			t.Errorf("POST %s: %d", path, code)
		}
		if code, body, _ := do("HEAD", path); code != 200 || body != "" {
			t.Errorf("HEAD %s: %d %q", path, code, body)
		}
	}
	if code, body, _ := do("GET", "/"); code != 200 || !strings.Contains(body, "/metrics") {
		t.Errorf("/: %d %q", code, body)
	}
	if code, _, _ := do("GET", "/debug/pprof/"); code != 404 {
		t.Errorf("an unknown path: %d", code)
	}
}

func TestListenErrors(t *testing.T) {
	t.Parallel()
	s, err := Listen(":0", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if !strings.HasPrefix(s.Addr(), "127.0.0.1:") {
		t.Errorf("an empty host listens on %s, want loopback", s.Addr())
	}
	if _, err := Listen(s.Addr(), nil); !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), s.Addr()+" is in use by another program") {
		t.Errorf("address in use: %v", err)
	}
	if _, err := Listen("nothing", nil); err == nil {
		t.Error("an address without a port was accepted")
	}
}

// Shutdown waits at most a second for clients that are slow to send or to read.
func TestShutdownClosesSlowConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		pipes := usePipes(s)
		stop := runServer(t, s, prometheus.NewRegistry(), nil, Check{"slow", func(ctx context.Context) (string, error) {
			<-ctx.Done()
			return "", ctx.Err()
		}})
		silent, waiting := pipes.dial(), pipes.dial()
		if _, err := io.WriteString(waiting, "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		start := time.Now()
		stop()
		if err := s.Close(); !errors.Is(err, net.ErrClosed) {
			t.Error("the listener is still open")
		}
		io.Copy(io.Discard, io.MultiReader(silent, waiting))
		if took := time.Since(start); took > time.Second {
			t.Errorf("the connections closed after %s", took)
		}
	})
}

func TestURL(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]string{
		"127.0.0.1": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "[::1]", "node.example": "node.example", "fe80::1%eth0": "[fe80::1%25eth0]",
	} {
		s := Server{host: host, listener: &pipeListener{addr: &net.TCPAddr{Port: 8420}}}
		if want = "http://" + want + ":8420/"; s.URL() != want {
			t.Errorf("%s: %s, want %s", host, s.URL(), want)
		}
	}
}

// Callers of Readiness share a check in flight with /readyz, and a caller that gives up does not cancel it.
func TestReadinessSharesChecksWithReadyz(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, calls := newServer(t), 0
		pipes := usePipes(s)
		if got := s.Readiness(t.Context()); got.Status != statusFailing {
			t.Errorf("before Run: %+v", got)
		}
		runServer(t, s, prometheus.NewRegistry(), nil, Check{"relay", func(ctx context.Context) (string, error) {
			calls++
			<-time.After(time.Second)
			return "offline", ctx.Err()
		}})
		synctest.Wait()
		if got := s.Readiness(cancelledContext(t)); got.Status != statusFailing {
			t.Errorf("with a cancelled context: %+v", got)
		}
		direct := make(chan Readiness, 1)
		go func() { direct <- s.Readiness(t.Context()) }()
		_, body, _ := request{method: "GET", path: "/readyz"}.roundTrip(t, pipes.dial(), s.Addr())
		if got := <-direct; got.Status != statusDegraded || got.Checks[0].Detail != "offline" || !strings.Contains(body, "offline") || calls != 1 {
			t.Errorf("%+v and %s after %d calls", got, body, calls)
		}
	})
}
