package mqtt

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"

	"postrider/internal/secret"
)

// ErrCredentials means that the password, client certificate, key or CA certificate file is currently unusable.
var ErrCredentials = errors.New("cannot load credentials")

// loadCredentials reads the files named in o. It runs for every connection, so a new password or a renewed certificate
// takes effect without a restart.
func (o *Options) loadCredentials(u *url.URL) error {
	for _, path := range []string{o.PasswordFile, o.CAFile, o.CertFile, o.KeyFile} {
		if path == "" {
			continue
		}
		if fi, err := os.Stat(path); err != nil {
			return err
		} else if !fi.Mode().IsRegular() { // a pipe could serve one connection and then block the next
			return fmt.Errorf("%s is not a regular file; it must be readable again for every connection", path)
		}
	}

	if o.PasswordFile != "" {
		password, err := secret.ReadLine(o.PasswordFile)
		switch {
		case err != nil:
			return err
		case len(password) == 0:
			return fmt.Errorf("password file %s is empty", o.PasswordFile)
		case bytes.ContainsAny(password, "\r\n"):
			return fmt.Errorf("password file %s has more than one line", o.PasswordFile)
		}
		o.Password = string(password)
	}

	o.tls = &tls.Config{ServerName: u.Hostname()}
	if o.CAFile == "" && o.CertFile == "" {
		return nil
	}
	if !encrypted(u) {
		return fmt.Errorf("certificates require tls:// or wss://; %s:// is not encrypted", u.Scheme)
	}

	if o.CAFile != "" {
		pool, err := secret.ReadCertPool(o.CAFile)
		if err != nil {
			return err
		}
		o.tls.RootCAs = pool
	}

	if o.CertFile != "" {
		pair, err := secret.ReadKeyPair(o.CertFile, o.KeyFile)
		if err != nil {
			return err
		}
		o.tls.Certificates = []tls.Certificate{pair}
	}
	return nil
}

// refusedError returns the error for a CONNACK return code. White space may belong to a password, so it is never removed, but
// it is invisible in an editor and is therefore pointed out.
func (o *Options) refusedError(code byte) error {
	err := &RefusedError{Code: code}
	if badLogin := code == 4 || code == 5; badLogin && o.PasswordFile != "" && strings.TrimSpace(o.Password) != o.Password {
		return fmt.Errorf("%w; the password in %s starts or ends with white space", err, o.PasswordFile)
	}
	return err
}

func encrypted(u *url.URL) bool { return u.Scheme == "tls" || u.Scheme == "wss" }

// handshakeError describes a failed TLS handshake and, where possible, its likely cause.
func handshakeError(err error) error {
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		now, validity := time.Now(), "was valid until "+invalid.Cert.NotAfter.UTC().Format(time.RFC3339)
		if now.Before(invalid.Cert.NotBefore) {
			validity = "is not valid before " + invalid.Cert.NotBefore.UTC().Format(time.RFC3339)
		}
		return fmt.Errorf("TLS handshake: broker certificate %.80q %s; the local time is %s",
			invalid.Cert.Subject, validity, now.UTC().Format(time.RFC3339))
	}
	reason := ""
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		reason = "broker certificate is not trusted (missing or wrong CA certificate): "
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		reason = "the port may not use TLS, or the broker may have rejected the client certificate: "
	}
	return fmt.Errorf("TLS handshake: %s%w", reason, err)
}
