package postgres

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// selfSigned returns a certificate for the Common Name db.test, with the given subject alternative names, and its key.
func selfSigned(t *testing.T, names ...string) (cert, key []byte) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "db.test"}, DNSNames: names, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	cert, err = x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	must(t, err)
	key, err = x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
}

// forms returns settings as they are, and as a URL.
func forms(settings string) []string {
	return []string{settings, "postgres://?" + strings.ReplaceAll(settings, " ", "&")}
}

func wantRefusal(t *testing.T, url, want string) {
	t.Helper()
	if err := CheckURL(url); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("%s: got %v, want %q", url, err, want)
	}
}

func TestClientSettingsNeverReachTheServer(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	const settings = "host=db hostaddr=127.0.0.1 keepalives=1 keepalives_idle=30 keepalives_interval=5 keepalives_count=3 " +
		"tcp_user_timeout=9000 gssencmode=prefer gsslib=gssapi gssdelegation=0 load_balance_hosts=random sslcompression=0 " +
		"sslkeylogfile=keys ssl_min_protocol_version=TLSv1 ssl_max_protocol_version=TLSv1.3 replication=false sslcrl=none " +
		"requirepeer=postgres requiressl=0 fallback_application_name=mine search_path=public"
	want := map[string]string{"application_name": "mine", "client_encoding": "UTF8", "search_path": "public"}

	for _, url := range forms(settings) {
		config, err := parseURL(url)
		must(t, err)
		if !maps.Equal(config.RuntimeParams, want) || config.TLSConfig.MinVersion != tls.VersionTLS12 {
			t.Errorf("%s: the server gets %v, with TLS from %x", url, config.RuntimeParams, config.TLSConfig.MinVersion)
		}
	}
}

func TestUnsupportedSettingsAreRefused(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	const verified = "host=db sslmode=verify-full"
	for _, c := range []struct{ base, keyword, value, variable, want string }{
		{"host=db", "gssencmode", "require", "PGGSSENCMODE", "GSSAPI encryption is not supported"},
		{"host=db", "requiressl", "1", "PGREQUIRESSL", "set sslmode=require"},
		{"host=db", "requiressl", "true", "PGREQUIRESSL", "set sslmode=require"},
		{"host=db sslmode=allow", "sslnegotiation", "direct", "PGSSLNEGOTIATION", "set sslmode=require"},
		{"host=db sslmode=verify-ca", "sslcrl", "root.crl", "PGSSLCRL", "revocation lists are not supported"},
		{"host=/run", "requirepeer", "postgres", "PGREQUIREPEER", "requirepeer (PGREQUIREPEER) is not supported"},
		{verified, "sslcrl", "root.crl", "PGSSLCRL", "revocation lists are not supported"},
		{verified, "sslcrldir", "crl", "PGSSLCRLDIR", "revocation lists are not supported"},
		{"host=db", "ssl_min_protocol_version", "1.3", "PGSSLMINPROTOCOLVERSION", "must be TLSv1.2 or TLSv1.3"},
		{"host=db", "ssl_max_protocol_version", "TLSv1.1", "PGSSLMAXPROTOCOLVERSION", "below the minimum, TLS 1.2"},
		{"host=db", "hostaddr", "db", "PGHOSTADDR", "list of IP addresses"},
		{"host=a,b", "hostaddr", "127.0.0.1", "PGHOSTADDR", "one address for each host"},
		{"host=a", "hostaddr", "127.0.0.1,::1", "PGHOSTADDR", "one address for each host"},
		{"host=db", "replication", "database", "", "replication is not supported"},
		{"host=db", "oauth_client_secret", "s3cret", "", "oauth_client_secret is not supported"},
		{"host=db", "scram_client_key", "s3cret", "", "scram_client_key is not supported"},
		{"host=db", "sslMode", "verify-full", "", "unknown security setting sslMode"},
		{"host=db", "channelBinding", "require", "", "unknown security setting channelBinding"},
		{"host=db", "gssEncMode", "require", "", "unknown security setting gssEncMode"},
		{"host=db", "requireAuth", "scram-sha-256", "", "unknown security setting requireAuth"},
	} {
		t.Run(c.keyword, func(t *testing.T) {
			for _, url := range forms(c.base + " " + c.keyword + "=" + c.value) {
				wantRefusal(t, url, c.want)
			}
			if c.variable == "" {
				return
			}

			t.Setenv(c.variable, c.value)
			wantRefusal(t, c.base, c.want)
		})
	}
}

func TestVariablesThatTheDriverApplies(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("PGREQUIRESSL", "1")
	t.Setenv("PGSSLMODE", "verify-full")
	t.Setenv("PGSSLCERTMODE", "require")
	t.Setenv("PGSSLNEGOTIATION", "direct")
	t.Setenv("PGSSLMINPROTOCOLVERSION", "TLSv1.3")
	t.Setenv("PGCHANNELBINDING", "require")
	t.Setenv("PGREQUIREAUTH", "scram-sha-256")
	t.Setenv("PGMINPROTOCOLVERSION", "3.2")

	c, err := parseURL("host=db")
	must(t, err)
	got := fmt.Sprint(len(c.Fallbacks), c.TLSConfig.InsecureSkipVerify, c.TLSConfig.MinVersion == tls.VersionTLS13,
		[]string{c.SSLCertMode, c.SSLNegotiation, c.ChannelBinding, c.RequireAuth, c.MinProtocolVersion})
	if want := "0 false true [require direct require scram-sha-256 3.2]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestDefaultRevocationListIsNotIgnored(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	dir := filepath.Join(os.Getenv("HOME"), ".postgresql")
	cert, _ := selfSigned(t)
	must(t, os.Mkdir(dir, 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "root.crt"), cert, 0o600))
	must(t, CheckURL("host=db sslmode=verify-ca"))

	must(t, os.WriteFile(filepath.Join(dir, "root.crl"), nil, 0o600))
	wantRefusal(t, "host=db sslmode=verify-ca", "root.crl")
	must(t, CheckURL("host=db sslmode=disable"))
}

func TestURLOverridesAVariable(t *testing.T) {
	t.Setenv("PGHOSTADDR", "not an address")
	must(t, CheckURL("host=db hostaddr=127.0.0.1"))
}

func TestHostAddresses(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	for settings, want := range map[string]string{
		"host=a hostaddr=127.0.0.1":                           "127.0.0.1:5432/d",
		"host=a,a port=1,2 hostaddr=127.0.0.1,::1":            "127.0.0.1:1,[::1]:2/d",
		"host=a,b hostaddr=,127.0.0.2 sslmode=verify-full":    "a:5432,127.0.0.2:5432/d",
		"hostaddr=127.0.0.1,127.0.0.2 sslmode=require":        "127.0.0.1:5432,127.0.0.2:5432/d",
		"hostaddr=127.0.0.1 sslmode=verify-full sslpassword=": "127.0.0.1:5432/d",
	} {
		for _, url := range forms("dbname=d " + settings) {
			config, err := parseURL(url)
			if err != nil || address(config) != want || config.TLSConfig == nil {
				t.Errorf("%s: got %v, %v; want %s with TLS", url, config, err, want)
			}
		}
	}

	t.Setenv("PGHOSTADDR", "127.0.0.1")
	for _, url := range []string{"postgres:///d", "postgres://u:why?@/d", "postgres:///d?", "postgres:///d?user=u&"} {
		if config, err := parseURL(url); err != nil || address(config) != "127.0.0.1:5432/d" {
			t.Errorf("%s: got %v, %v", url, config, err)
		}
	}
}

func FuzzParseURL(f *testing.F) {
	for _, url := range forms("host=a,b hostaddr=127.0.0.1,::1 ssl_min_protocol_version=TLSv1.3 keepalives=1") {
		f.Add(url)
	}
	f.Fuzz(func(t *testing.T, url string) {
		if strings.Contains(url, "/dev") { // a setting could name an endless file
			return
		}
		config, err := parseURL(url)
		for keyword := range clientKeywords {
			if err == nil && config.RuntimeParams[keyword] != "" {
				t.Errorf("%s reaches the server", keyword)
			}
		}
	})
}
