package httpapi

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"postrider/internal/retry"
	"postrider/internal/secret"
)

// maxKeyFile is the most bytes read from a key file, which may also contain certificates.
const maxKeyFile = 1 << 20

// Certificate is the server's TLS certificate. Its files are read for every handshake, so a renewal needs no restart. While
// they are unusable, such as between the replacement of the first and the second, the previous certificate is served.
type Certificate struct {
	certFile, keyFile string
	log               *slog.Logger
	throttle          retry.Throttle

	mu              sync.Mutex
	certPEM, keyPEM []byte // the files that current was parsed from
	current         *tls.Certificate
}

// LoadCertificate reads a certificate chain and its key, both in PEM format. The key file must have the permissions that
// secret.Read requires.
func LoadCertificate(certFile, keyFile string, log *slog.Logger) (*Certificate, error) {
	c := &Certificate{certFile: certFile, keyFile: keyFile, log: log.With("component", "http")}
	if err := c.reload(); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Certificate) forHandshake(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.reload(); err != nil && c.throttle.Allow("reload") {
		c.log.Warn("cannot reload the TLS certificate; serving the previous one", "err", err)
	}
	return c.current, nil
}

// reload replaces the current certificate if the files have changed.
func (c *Certificate) reload() error {
	for _, path := range []string{c.certFile, c.keyFile} {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		if !info.Mode().IsRegular() { // a pipe would block the next handshake
			return fmt.Errorf("%s is not a regular file", path)
		}
	}

	certPEM, err := os.ReadFile(c.certFile)
	if err != nil {
		return err
	}
	keyPEM, err := secret.Read(c.keyFile, maxKeyFile)
	if err != nil {
		return err
	}
	if c.current != nil && bytes.Equal(certPEM, c.certPEM) && bytes.Equal(keyPEM, c.keyPEM) {
		return nil
	}

	pair, err := secret.ParseKeyPair(certPEM, keyPEM)
	if err != nil {
		return fmt.Errorf("certificate %s with key %s: %w", c.certFile, c.keyFile, err)
	}
	c.certPEM, c.keyPEM, c.current = certPEM, keyPEM, &pair

	// An expired certificate is not an error, because the local clock may be wrong and the agents should still run.
	if leaf := pair.Leaf; leaf != nil && time.Now().After(leaf.NotAfter) {
		c.log.Warn("the TLS certificate has expired; clients will reject it", "file", c.certFile, "expires", leaf.NotAfter)
	} else {
		c.log.Info("TLS certificate loaded; serving HTTPS", "file", c.certFile)
	}
	return nil
}
