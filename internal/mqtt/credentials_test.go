package mqtt_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
)

// serverTLS returns the TLS configuration for a broker with the given host name.
func serverTLS(t testing.TB, ca *mqtttest.CA, host string) *tls.Config {
	t.Helper()
	return serverTLSBetween(t, ca, host, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
}

func serverTLSBetween(t testing.TB, ca *mqtttest.CA, host string, from, to time.Time) *tls.Config {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(ca.Issue(host, from, to))
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}}
}

func write(t testing.TB, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A changed password is used by the next connection.
func TestPasswordIsReadForEveryConnection(t *testing.T) {
	t.Parallel()
	broker := mqtttest.NewFake(t)
	wanted := "first secret"
	broker.OnLogin(func(user, password string) bool { return user == "line-1" && password == wanted })
	file := write(t, filepath.Join(t.TempDir(), "password"), wanted+"\n")
	o := mqtt.Options{Broker: broker.URL(), ClientID: "c", Username: "line-1", PasswordFile: file}
	dial(t, o).Close()

	broker.OnLogin(func(_, password string) bool { return password == "second" })
	_, err := tryDial(t, o)
	var refused *mqtt.RefusedError
	if !errors.As(err, &refused) || refused.Code != 4 || strings.Contains(err.Error(), "secret") {
		t.Fatalf("with the old password: %v", err)
	}
	write(t, file, "second")
	dial(t, o).Close()
	subscribe(t, o, mqtt.Subscription{}).Close()
}

func TestFilesThatCannotBeUsed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca := mqtttest.NewCA(t)
	cert, key := ca.Issue("c", time.Now(), time.Now().Add(time.Hour))
	_, other := ca.Issue("d", time.Now(), time.Now().Add(time.Hour))
	open := write(t, filepath.Join(dir, "open"), "s3cret")
	pipe := filepath.Join(dir, "pipe")
	if err := errors.Join(os.Chmod(open, 0o644), syscall.Mkfifo(pipe, 0o600)); err != nil {
		t.Fatal(err)
	}
	openKey := write(t, filepath.Join(dir, "open.key"), "s3cret")
	if err := os.Chmod(openKey, 0o604); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		o    mqtt.Options
		want string
	}{
		{mqtt.Options{PasswordFile: filepath.Join(dir, "none")}, "no such file"},
		{mqtt.Options{PasswordFile: open}, "mode 0644"},
		{mqtt.Options{PasswordFile: pipe}, "not a regular file"},
		{mqtt.Options{PasswordFile: write(t, filepath.Join(dir, "empty"), "\n")}, "is empty"},
		{mqtt.Options{PasswordFile: write(t, filepath.Join(dir, "two"), "s3cret\ns3cret\n")}, "more than one line"},
		{mqtt.Options{PasswordFile: write(t, filepath.Join(dir, "long"), strings.Repeat("s3cret", 20_000))}, "longer than"},
		{mqtt.Options{CAFile: filepath.Join(dir, "none")}, "no such file"},
		{mqtt.Options{CAFile: open}, "no certificate in PEM format"},
		{mqtt.Options{CertFile: cert, KeyFile: filepath.Join(dir, "none")}, "no such file"},
		{mqtt.Options{CertFile: filepath.Join(dir, "none"), KeyFile: key}, "no such file"},
		{mqtt.Options{CertFile: cert, KeyFile: other}, "private key does not match"},
		{mqtt.Options{CertFile: cert, KeyFile: openKey}, "mode 0604"},
		{mqtt.Options{CertFile: key, KeyFile: cert}, "key"},
		{mqtt.Options{Broker: "tcp://h", CAFile: ca.File}, "not encrypted"},
		{mqtt.Options{Broker: "ws://h", CertFile: cert, KeyFile: key}, "not encrypted"},
	} {
		if c.o.Broker == "" {
			c.o.Broker = "tls://127.0.0.1:1"
		}
		c.o.ClientID, c.o.Username = "c", "u"
		err := c.o.Check()
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%+v: %v, want %q", c.o, err, c.want)
		}
		if errors.Is(err, os.ErrNotExist) != (c.want == "no such file") {
			t.Errorf("%v: want a match with os.ErrNotExist exactly when the file is missing", err)
		}
		if _, err := tryDial(t, c.o); c.want != "longer than" {
			wantErr(t, err, mqtt.ErrCredentials)
		}
	}
	good := mqtt.Options{Broker: "wss://h", CAFile: ca.File, CertFile: cert, KeyFile: key}
	if err := good.Check(); err != nil {
		t.Error(err)
	}
}

// Each certificate problem produces an error that explains it and that counts as an outage.
func TestTLSErrorsExplainTheCause(t *testing.T) {
	t.Parallel()
	b, ca := mqtttest.StartBroker(t), mqtttest.NewCA(t)
	now := time.Now()
	client := serverTLS(t, ca, "127.0.0.1")
	client.ClientAuth, client.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
	for _, c := range []struct {
		name   string
		server *tls.Config // nil for a broker without TLS
		ca     string
		want   string
		is     error
	}{
		{"not yet valid, as with a clock reset to 1970", serverTLSBetween(t, ca, "127.0.0.1", now.Add(time.Hour), now.Add(2*time.Hour)), ca.File, "the local time is 2", mqtt.ErrUnreachable},
		{"expired", serverTLSBetween(t, ca, "127.0.0.1", now.Add(-2*time.Hour), now.Add(-time.Hour)), ca.File, "was valid until", mqtt.ErrUnreachable},
		{"wrong host name", serverTLS(t, ca, "broker.example.org"), ca.File, "127.0.0.1", mqtt.ErrUnreachable},
		{"no CA certificate", serverTLS(t, ca, "127.0.0.1"), "", "broker certificate is not trusted", mqtt.ErrUnreachable},
		{"wrong CA certificate", serverTLS(t, ca, "127.0.0.1"), mqtttest.NewCA(t).File, "broker certificate is not trusted", mqtt.ErrUnreachable},
		{"port without TLS", nil, ca.File, "the port may not use TLS", mqtt.ErrUnreachable},
		{"client certificate required", client, ca.File, "the client certificate is missing or was rejected", mqtt.ErrPeerClosed},
	} {
		for _, scheme := range []string{"tls", "wss"} {
			addr := b.Addr()
			if c.server != nil {
				addr = mqtttest.TLS(t, c.server, addr)
			}
			_, err := tryDial(t, mqtt.Options{Broker: scheme + "://" + addr, CAFile: c.ca, ClientID: "c"})
			if scheme == "wss" && c.is == mqtt.ErrPeerClosed {
				continue // the TLS proxy has no websocket server behind it
			}
			if !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s, %s: %v, want %q", c.name, scheme, err, c.want)
			}
		}
	}
	_, err := tryDial(t, mqtt.Options{Broker: mqtttest.TLS(t, serverTLS(t, ca, "127.0.0.1"), b.Addr()), ClientID: "c"})
	if !errors.Is(err, mqtt.ErrPeerClosed) || !strings.Contains(err.Error(), "perhaps this port requires TLS") {
		t.Errorf("plain TCP to a TLS port: %v", err)
	}
}

// A renewed client certificate is presented on the next connection.
func TestCertificateIsReadForEveryConnection(t *testing.T) {
	t.Parallel()
	b, ca := mqtttest.StartBroker(t), mqtttest.NewCA(t)
	server := serverTLS(t, ca, "127.0.0.1")
	server.ClientAuth, server.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
	var mu sync.Mutex
	var shown []string
	server.VerifyConnection = func(s tls.ConnectionState) error {
		mu.Lock()
		defer mu.Unlock()
		shown = append(shown, s.PeerCertificates[0].Subject.CommonName)
		return nil
	}
	o := mqtt.Options{Broker: "tls://" + mqtttest.TLS(t, server, b.Addr()), CAFile: ca.File, ClientID: "c"}
	o.CertFile, o.KeyFile = ca.Issue("old", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	dial(t, o).Close()
	cert, key := ca.Issue("new", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	if err := errors.Join(os.Rename(cert, o.CertFile), os.Rename(key, o.KeyFile)); err != nil {
		t.Fatal(err)
	}
	dial(t, o).Close()
	mu.Lock()
	defer mu.Unlock()
	if fmt.Sprint(shown) != "[old new]" {
		t.Errorf("got client certificates %v, want [old new]", shown)
	}
}
