package secret

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"

	"postrider/internal/charset"
)

// ReadCertPool returns the CA certificates in a PEM file.
func ReadCertPool(path string) (*x509.CertPool, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(normalizePEM(b)) {
		return nil, fmt.Errorf("%s contains no certificate in PEM format", path)
	}
	return pool, nil
}

// ReadKeyPair returns a certificate chain and its private key from two PEM files, which may be the same. The key file must
// have the permissions that Read requires.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := Read(keyFile, maxSecret)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := ParseKeyPair(cert, key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate %s with key %s: %w", certFile, keyFile, err)
	}
	return pair, nil
}

// ParseKeyPair is ReadKeyPair for a caller that has already read the files.
func ParseKeyPair(cert, key []byte) (tls.Certificate, error) {
	return tls.X509KeyPair(normalizePEM(cert), normalizePEM(key))
}

// normalizePEM repairs what would make package pem skip a block silently. PEM is ASCII, so removing every BOM and zero byte
// also converts UTF-16, even if files in different encodings were concatenated.
func normalizePEM(b []byte) []byte {
	text := strings.NewReplacer(charset.BOMUTF8, "", charset.BOMUTF16LE, "", charset.BOMUTF16BE, "", "\x00", "",
		"\r\n", "\n", "\r", "\n").Replace(string(b))
	text = strings.ReplaceAll(text, "----------BEGIN ", "-----\n-----BEGIN ") // the previous file had no final line break
	var out []byte
	for line := range strings.Lines(text) {
		out = append(append(out, strings.TrimSpace(line)...), '\n')
	}
	return out
}
