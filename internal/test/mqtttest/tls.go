package mqtttest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// CA is a certificate authority for tests.
type CA struct {
	File string // path of the CA certificate, in PEM format

	t      testing.TB
	cert   *x509.Certificate
	key    *ecdsa.PrivateKey
	serial int64
}

// NewCA creates a CA with a new self-signed certificate.
func NewCA(t testing.TB) *CA {
	t.Helper()
	a := &CA{t: t, File: filepath.Join(t.TempDir(), "ca.pem")}
	certificate, _ := a.Issue("authority", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	if err := os.Rename(certificate, a.File); err != nil {
		t.Fatal(err)
	}
	return a
}

// Issue creates a certificate for a host or client that is valid between from and to. It returns the paths of the
// certificate and key files.
func (a *CA) Issue(name string, from, to time.Time) (certFile, keyFile string) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	a.serial++
	c := &x509.Certificate{SerialNumber: big.NewInt(a.serial), Subject: pkix.Name{CommonName: name}, NotBefore: from, NotAfter: to, DNSNames: []string{name}}
	if ip := net.ParseIP(name); ip != nil {
		c.DNSNames, c.IPAddresses = nil, []net.IP{ip}
	}
	if a.cert == nil { // the first certificate is the CA's own
		c.IsCA, c.BasicConstraintsValid, c.KeyUsage = true, true, x509.KeyUsageCertSign
		a.cert, a.key = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, a.cert, &key.PublicKey, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	dir := a.t.TempDir()
	certFile, keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	for path, block := range map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: der}, keyFile: {Type: "PRIVATE KEY", Bytes: secret}} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			a.t.Fatal(err)
		}
	}
	return certFile, keyFile
}

// Pool returns a certificate pool that contains only the CA certificate.
func (a *CA) Pool() *x509.CertPool {
	b, err := os.ReadFile(a.File)
	pool := x509.NewCertPool()
	if err != nil || !pool.AppendCertsFromPEM(b) {
		a.t.Fatalf("read %s: %v", a.File, err)
	}
	return pool
}

// TLS starts a TLS-terminating proxy on 127.0.0.1 in front of the broker at host:port, and returns the proxy's address. The
// proxy stops when the test ends.
func TLS(t testing.TB, config *tls.Config, broker string) (addr string) {
	var s server
	s.start(t, func(p *peer) { Bridge(tls.Server(p, config), broker) })
	return s.Addr()
}

// Bridge copies data between c and the broker at host:port until either side disconnects.
func Bridge(c io.ReadWriteCloser, broker string) {
	defer c.Close()
	b, err := net.Dial("tcp", broker)
	if err != nil {
		return
	}
	var down sync.WaitGroup
	down.Go(func() { _, _ = io.Copy(c, b); c.Close() })
	_, _ = io.Copy(b, c)
	b.Close()
	down.Wait()
}
