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
	"syscall"
	"time"

	"postrider/internal/secret"
)

// ErrCredentials: a file with this client's credentials, or with the authorities it trusts, cannot be used as it is now.
var ErrCredentials = errors.New("credentials cannot be used")

// maxKey bounds the file of a key, which may have certificates beside it.
const maxKey = 1 << 20

// loadCredentials reads the files named in o. It runs for every connection, so a new password or a renewed certificate
// takes effect without a restart.
func (o *Options) loadCredentials(u *url.URL) error {
	for _, path := range []string{o.PasswordFile, o.CAFile, o.CertFile, o.KeyFile} {
		if path == "" {
			continue
		}
		if fi, err := os.Stat(path); err != nil {
			return err
		} else if !fi.Mode().IsRegular() { // a pipe could be read for one connection, and block the next
			return fmt.Errorf("%s is no regular file; it is read for every connection", path)
		}
	}
	if o.PasswordFile != "" {
		password, err := secret.ReadLine(o.PasswordFile, maxString+1)
		switch {
		case err != nil:
			return err
		case len(password) == 0:
			return fmt.Errorf("%s is empty, and should have a password", o.PasswordFile)
		case bytes.ContainsAny(password, "\r\n"):
			return fmt.Errorf("%s has more than one line, and should have a password only", o.PasswordFile)
		}
		o.Password = string(password)
	}
	o.tls = &tls.Config{ServerName: u.Hostname()}
	if o.CAFile == "" && o.CertFile == "" {
		return nil
	}
	if !encrypted(u) {
		return fmt.Errorf("certificates are for tls:// and wss://; %s:// is not encrypted", u.Scheme)
	}
	if o.CAFile != "" {
		pem, err := os.ReadFile(o.CAFile)
		if err != nil {
			return err
		}
		o.tls.RootCAs = x509.NewCertPool()
		if !o.tls.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("%s has no certificate in PEM form", o.CAFile)
		}
	}
	if o.CertFile != "" {
		cert, err := os.ReadFile(o.CertFile)
		if err != nil {
			return err
		}
		key, err := secret.Read(o.KeyFile, maxKey)
		if err != nil {
			return err
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return fmt.Errorf("certificate %s with key %s: %w", o.CertFile, o.KeyFile, err)
		}
		o.tls.Certificates = []tls.Certificate{pair}
	}
	return nil
}

func encrypted(u *url.URL) bool { return u.Scheme == "tls" || u.Scheme == "wss" }

// handshakeError says what a person can do about a TLS handshake that failed.
func handshakeError(err error) error {
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		now, validity := time.Now(), "was valid until "+invalid.Cert.NotAfter.UTC().Format(time.RFC3339)
		if now.Before(invalid.Cert.NotBefore) {
			validity = "is valid from " + invalid.Cert.NotBefore.UTC().Format(time.RFC3339)
		}
		return fmt.Errorf("TLS handshake: the broker's certificate of %.80q %s; this machine's clock says %s",
			invalid.Cert.Subject, validity, now.UTC().Format(time.RFC3339))
	}
	reason := ""
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		reason = "nothing here vouches for the broker's certificate; the file of its authority is missing, or another: "
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		reason = "does this port speak TLS, and accept this client's certificate? "
	}
	return fmt.Errorf("TLS handshake: %s%w", reason, err)
}
