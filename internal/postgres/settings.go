package postgres

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	neturl "net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// clientKeywords has libpq's keywords that pgx does not know, each with its environment variable. pgx would send them to
// the server, which refuses them, and would ignore the variables.
var clientKeywords = map[string]string{
	// These are applied.
	"fallback_application_name": "",
	"hostaddr":                  "PGHOSTADDR",
	"ssl_max_protocol_version":  "PGSSLMAXPROTOCOLVERSION",
	"ssl_min_protocol_version":  "PGSSLMINPROTOCOLVERSION",

	// These are refused where they would have an effect.
	"gssencmode":          "PGGSSENCMODE",
	"oauth_client_id":     "",
	"oauth_client_secret": "",
	"oauth_issuer":        "",
	"oauth_scope":         "",
	"replication":         "",
	"requirepeer":         "PGREQUIREPEER",
	"requiressl":          "PGREQUIRESSL",
	"scram_client_key":    "",
	"scram_server_key":    "",
	"sslcrl":              "PGSSLCRL",
	"sslcrldir":           "PGSSLCRLDIR",

	// These are dropped. There is only one connection, and the timeout of its transactions detects a dead server.
	"gssdelegation":       "",
	"gsslib":              "",
	"keepalives":          "",
	"keepalives_count":    "",
	"keepalives_idle":     "",
	"keepalives_interval": "",
	"load_balance_hosts":  "",
	"sslcompression":      "",
	"sslkeylogfile":       "",
	"tcp_user_timeout":    "",
}

// clientSettings holds the values of clientKeywords. Its errors quote no value, because some are secret.
type clientSettings map[string]string

// takeClientSettings removes the clientKeywords from the parameters for the server.
func takeClientSettings(config *pgx.ConnConfig) clientSettings {
	s := clientSettings{}
	for keyword, variable := range clientKeywords {
		value, ok := config.RuntimeParams[keyword]
		if !ok {
			value = os.Getenv(variable)
		}
		s[keyword] = value
		delete(config.RuntimeParams, keyword)
	}
	return s
}

// parseSettings is pgx.ParseConfig for all of libpq's keywords. It refuses those that ask for a protection that pgx
// cannot give.
func parseSettings(url string) (*pgx.ConnConfig, error) {
	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, withoutURL(err)
	}

	s := takeClientSettings(config)
	if s["hostaddr"] != "" && isSocket(config.Host) { // the default host, for which pgx has not configured TLS
		if _, err := s.hostAddresses(); err != nil {
			return nil, err
		}
		if config, err = pgx.ParseConfig(withHost(url, s["hostaddr"])); err != nil {
			return nil, withoutURL(err)
		}
		takeClientSettings(config)
	}

	list := attempts(config)
	err = cmp.Or(s.applyHostAddresses(list), s.applyTLSVersions(list), s.checkSupported(), checkMisspelled(config))
	for _, a := range list {
		err = cmp.Or(err, s.checkSecurity(a, config.SSLNegotiation))
	}
	if err != nil {
		return nil, err
	}

	config.Host = list[0].Host
	params := config.RuntimeParams
	params["application_name"] = cmp.Or(params["application_name"], s["fallback_application_name"], "postrider")
	return config, nil
}

// attempts returns the servers in the order that pgx tries them. A server appears twice if TLS is optional.
func attempts(config *pgx.ConnConfig) []*pgconn.FallbackConfig {
	first := &pgconn.FallbackConfig{Host: config.Host, Port: config.Port, TLSConfig: config.TLSConfig}
	return append([]*pgconn.FallbackConfig{first}, config.Fallbacks...)
}

func isSocket(host string) bool { return strings.HasPrefix(host, "/") }

// withHost adds a list of IP addresses to url as its hosts.
func withHost(url, addresses string) string {
	if !isURL(url) {
		return "host=" + addresses + " " + url // at the end, it could become the value of an empty setting
	}

	_, rest, _ := strings.Cut(url, "://")
	if i := strings.IndexAny(rest, "@/"); i >= 0 && rest[i] == '@' { // a password may have a question mark
		rest = rest[i:]
	}
	switch {
	case !strings.Contains(rest, "?"):
		url += "?"
	case !strings.HasSuffix(url, "?") && !strings.HasSuffix(url, "&"):
		url += "&"
	}
	return url + "host=" + neturl.QueryEscape(addresses)
}

// describe returns a keyword for an error message.
func describe(keyword string) string {
	if variable := clientKeywords[keyword]; variable != "" {
		return keyword + " (" + variable + ")"
	}
	return keyword
}

// hostAddresses returns the list in hostaddr. An empty element means that the host's name is looked up.
func (s clientSettings) hostAddresses() ([]string, error) {
	list := strings.Split(s["hostaddr"], ",")
	for _, address := range list {
		if _, err := netip.ParseAddr(address); err != nil && address != "" {
			return nil, fmt.Errorf("%s must be a list of IP addresses", describe("hostaddr"))
		}
	}
	return list, nil
}

// applyHostAddresses replaces the hosts. pgx has already used their names for the password file and for TLS.
func (s clientSettings) applyHostAddresses(list []*pgconn.FallbackConfig) error {
	addresses, err := s.hostAddresses()
	if err != nil || s["hostaddr"] == "" {
		return err
	}

	perHost := 1
	if len(list) > 1 && (list[0].TLSConfig == nil) != (list[1].TLSConfig == nil) {
		perHost = 2
	}
	hasSocket := slices.ContainsFunc(list, func(a *pgconn.FallbackConfig) bool { return isSocket(a.Host) })
	if hasSocket || len(list) != perHost*len(addresses) {
		return fmt.Errorf("%s needs one address for each host, and no host may be a socket directory", describe("hostaddr"))
	}

	for i, a := range list {
		a.Host = cmp.Or(addresses[i/perHost], a.Host)
	}
	return nil
}

var tlsVersions = map[string]uint16{
	"tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13,
}

// applyTLSVersions never allows a version before TLS 1.2.
func (s clientSettings) applyTLSVersions(list []*pgconn.FallbackConfig) error {
	var limits [2]uint16
	for i, keyword := range []string{"ssl_min_protocol_version", "ssl_max_protocol_version"} {
		if limits[i] = tlsVersions[strings.ToLower(s[keyword])]; limits[i] == 0 && s[keyword] != "" {
			return fmt.Errorf("%s must be TLSv1.2 or TLSv1.3", describe(keyword))
		}
	}
	lowest, highest := max(limits[0], tls.VersionTLS12), limits[1]
	if highest != 0 && highest < lowest {
		return fmt.Errorf("%s is below the minimum, %s", describe("ssl_max_protocol_version"), tls.VersionName(lowest))
	}

	for _, a := range list {
		if a.TLSConfig != nil { // pgx finds the client certificate by this pointer, so it must not be cloned
			a.TLSConfig.MinVersion, a.TLSConfig.MaxVersion = lowest, highest
		}
	}
	return nil
}

func (s clientSettings) checkSupported() error {
	if !slices.Contains([]string{"", "disable", "prefer"}, s["gssencmode"]) {
		return fmt.Errorf("%s must be disable or prefer, because GSSAPI encryption is not supported; use sslmode=verify-full",
			describe("gssencmode"))
	}
	if !slices.Contains([]string{"", "0", "false", "no", "off"}, strings.ToLower(s["replication"])) {
		return errors.New("replication is not supported; remove it")
	}
	for _, keyword := range slices.Sorted(maps.Keys(s)) {
		if s[keyword] != "" && (strings.HasPrefix(keyword, "oauth_") || strings.HasPrefix(keyword, "scram_")) {
			return fmt.Errorf("%s is not supported; log in with a password or a client certificate", keyword)
		}
	}
	return nil
}

// checkMisspelled finds settings such as sslMode. The server would refuse them too, but only after a login without their
// protection.
func checkMisspelled(config *pgx.ConnConfig) error {
	for _, keyword := range slices.Sorted(maps.Keys(config.RuntimeParams)) {
		for _, prefix := range []string{"ssl", "gss", "require", "channel"} {
			if strings.HasPrefix(strings.ToLower(keyword), prefix) {
				return fmt.Errorf("unknown security setting %s; use libpq's keywords, such as sslmode=verify-full", keyword)
			}
		}
	}
	return nil
}

// verifies reports whether libpq would verify the server's certificate, as it does in every mode once it has a CA.
func verifies(c *tls.Config) bool {
	return c.RootCAs != nil || c.VerifyPeerCertificate != nil || !c.InsecureSkipVerify
}

// checkSecurity refuses an attempt that would be less protected than it is with libpq.
func (s clientSettings) checkSecurity(a *pgconn.FallbackConfig, negotiation string) error {
	const noCRL = "certificate revocation lists are not supported; remove %s to connect without that check"
	home, _ := os.UserHomeDir()
	defaultCRL := filepath.Join(home, ".postgresql", "root.crl")
	_, noDefaultCRL := os.Stat(defaultCRL)

	switch c := a.TLSConfig; {
	case isSocket(a.Host) && s["requirepeer"] != "":
		return fmt.Errorf("%s is not supported; remove it, and keep the socket in a directory that only the server can write",
			describe("requirepeer"))
	case isSocket(a.Host):
	case c == nil && s["requiressl"] != "" && s["requiressl"] != "0":
		return fmt.Errorf("%s is obsolete; set sslmode=require or sslmode=verify-full", describe("requiressl"))
	case c == nil && negotiation == "direct":
		return errors.New("sslnegotiation (PGSSLNEGOTIATION) direct needs TLS; set sslmode=require or sslmode=verify-full")
	case c == nil:
	case !verifies(c): // libpq reads revocation lists only if it verifies the certificate
	case s["sslcrl"] != "":
		return fmt.Errorf(noCRL, describe("sslcrl"))
	case s["sslcrldir"] != "":
		return fmt.Errorf(noCRL, describe("sslcrldir"))
	case home != "" && noDefaultCRL == nil:
		return fmt.Errorf(noCRL, defaultCRL)
	}
	return nil
}
