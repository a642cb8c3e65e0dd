package httpapi

import (
	"crypto/tls"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func issue(ca *mqtttest.CA) (certFile, keyFile string) {
	return ca.Issue("127.0.0.1", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
}

func TestRenewedCertificateIsServedWithoutARestart(t *testing.T) {
	t.Parallel()
	ca := mqtttest.NewCA(t)
	certFile, keyFile := issue(ca)
	var log testkit.Log
	c, err := LoadCertificate(certFile, keyFile, log.Logger())
	if err != nil {
		t.Fatal(err)
	}
	addr := serveInputs(t, Inputs{Node: newNode(t)}, func(s *Server) { s.UseTLS(c) })
	post := func(origin string) (code int, serial int64) {
		t.Helper()
		conn := tls.Client(sendRaw(t, addr, ""), &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1", NextProtos: []string{"h2", "http/1.1"}})
		code, _, _ = request{body: "1", header: headers("Origin", origin+addr)}.roundTrip(t, conn, addr)
		return code, conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
	}
	code, first := post("https://")
	if code != 202 {
		t.Errorf("from its own origin: %d", code)
	}
	if code, _ := post("http://"); code != 403 {
		t.Errorf("from an unencrypted origin: %d", code)
	}

	newCert, newKey := issue(ca)
	if err := os.Rename(newCert, certFile); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, serial := post("https://"); serial != first || log.Count("serving the previous one") != 1 {
			t.Errorf("before the key is replaced: certificate %d, want %d and one warning\n%s", serial, first, log.String())
		}
	}
	if err := os.Rename(newKey, keyFile); err != nil {
		t.Fatal(err)
	}
	if _, serial := post("https://"); serial != first+1 {
		t.Errorf("after the renewal: certificate %d, want %d", serial, first+1)
	}
}

func TestLoadCertificate(t *testing.T) {
	t.Parallel()
	ca := mqtttest.NewCA(t)
	certFile, keyFile := issue(ca)
	_, otherKey := issue(ca)
	markedCert, readableKey := issue(ca)
	expired, expiredKey := ca.Issue("old", time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour))
	pem, err := os.ReadFile(certFile)
	if err := errors.Join(err, os.WriteFile(markedCert, append([]byte("\ufeff"), pem...), 0o600), os.Chmod(readableKey, 0o644)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ cert, key, err, log string }{
		{markedCert, keyFile, "", "serving HTTPS"},
		{expired, expiredKey, "", "has expired"},
		{certFile, otherKey, "does not match", ""},
		{certFile, readableKey, "mode 0644", ""},
		{keyFile, certFile, "switched", ""},
		{certFile + "x", keyFile, "no such file", ""},
		{certFile, t.TempDir(), "not a regular file", ""},
	} {
		var log testkit.Log
		_, err := LoadCertificate(c.cert, c.key, log.Logger())
		if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) || !strings.Contains(log.String(), c.log) {
			t.Errorf("got error %v and log %q, want %q and %q", err, log.String(), c.err, c.log)
		}
	}
}
