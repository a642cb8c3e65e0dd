package httpapi

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type failingCollector struct{ desc *prometheus.Desc }

func (b failingCollector) Describe(ch chan<- *prometheus.Desc) { ch <- b.desc }
func (b failingCollector) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.NewInvalidMetric(b.desc, errors.New("cannot be read"))
}

// A collector that fails must not take the others along: they may say why.
func TestMetricsGoOnBesideAFailingCollector(t *testing.T) {
	reg := prometheus.NewRegistry()
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: "good", Help: "It is."})
	g.Set(17)
	reg.MustRegister(g, failingCollector{prometheus.NewDesc("bad", "It is.", nil, nil)})
	code, body, header := get(t, "GET", serveMonitoring(t, reg)+"/metrics")
	if code != 200 || !strings.Contains(body, "\ngood 17\n") || strings.Contains(body, "bad") {
		t.Errorf("%d %s", code, body)
	}
	if !strings.HasPrefix(header.Get("Content-Type"), "text/plain") {
		t.Errorf("content type %s", header.Get("Content-Type"))
	}
}

func TestOnlyReading(t *testing.T) {
	url := serveMonitoring(t, prometheus.NewRegistry())
	for _, path := range []string{"/metrics", "/livez", "/readyz"} {
		if code, _, _ := get(t, "POST", url+path); code != http.StatusMethodNotAllowed {
			t.Errorf("POST %s: %d", path, code)
		}
		if code, body, _ := get(t, "HEAD", url+path); code != 200 || body != "" {
			t.Errorf("HEAD %s: %d %q", path, code, body)
		}
	}
	if code, body, _ := get(t, "GET", url+"/"); code != 200 || !strings.Contains(body, "/metrics") {
		t.Errorf("/: %d %q", code, body)
	}
	if code, _, _ := get(t, "GET", url+"/debug/pprof/"); code != 404 {
		t.Errorf("an unknown path: %d", code)
	}
}

func TestListenSaysWhatIsInTheWay(t *testing.T) {
	s, err := Listen(":0", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if !strings.HasPrefix(s.Addr(), "127.0.0.1:") {
		t.Errorf("an empty host opens %s", s.Addr())
	}
	if _, err := Listen(s.Addr(), nil); !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), s.Addr()+" is taken by another program") {
		t.Errorf("taken: %v", err)
	}
	if _, err := Listen("nothing", nil); err == nil {
		t.Error("no port")
	}
}

// The end does not wait for whoever is slow to read, or to ask.
func TestEndCutsWhoIsSlow(t *testing.T) {
	s, err := Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	asked := make(chan struct{})
	var once sync.Once
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() {
		done <- s.Run(ctx, prometheus.NewRegistry(), nil, Check{"slow", func(ctx context.Context) (string, error) {
			once.Do(func() { close(asked) })
			<-ctx.Done()
			return "", ctx.Err()
		}})
	}()
	quiet, err := net.Dial("tcp", s.Addr()) // says nothing
	if err != nil {
		t.Fatal(err)
	}
	defer quiet.Close()
	waits, err := net.Dial("tcp", s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer waits.Close()
	if _, err := io.WriteString(waits, "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	<-asked
	cancel()
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the server does not end")
	}
	if err := s.Close(); !errors.Is(err, net.ErrClosed) { // its port may be another's by now
		t.Error("it still listens")
	}
	for _, c := range []net.Conn{quiet, waits} {
		if err := c.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("a connection is still open")
		}
	}
}
