// Package endpoint holds what the HTTP clients of agents, tools and models share: URL validation, a transport that
// never repeats a request, and the redaction of secrets in responses.
package endpoint

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Parse parses the URL of an HTTP agent or tool. Its errors do not quote the URL, which may contain secrets.
func Parse(s string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSpace(s))
	switch {
	case err != nil && strings.Contains(s, "://"):
		return nil,
			errors.New("the URL is invalid; check its port, and percent-encode special characters in a password")
	case err != nil, u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return nil, errors.New("the URL must start with http://HOST or https://HOST")
	case u.Fragment != "":
		return nil, errors.New("the URL must not have a fragment; write # as %23")
	}

	if port, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || port == 0) {
		return nil, errors.New("the URL's port must be from 1 to 65535")
	}
	return u, nil
}

// Describe returns the scheme, host and port of a URL. Every other part may be a secret, even the path.
func Describe(u *url.URL) string { return u.Scheme + "://" + u.Host }

// minSecret is the length from which a query value or a user name is treated as a secret. Hiding shorter values, such
// as the 1 in v=1, would garble messages.
const minSecret = 6

// isToken reports whether a segment of a path may be a secret, as in the webhooks of Slack and Telegram. Ordinary words
// are not hidden, because that would garble messages.
func isToken(segment string) bool {
	return len(segment) >= 20 || len(segment) >= 8 && strings.ContainsAny(segment, "0123456789")
}

// SecretHider returns a replacer that hides the credentials, path tokens and query values of u and the other values, in
// text that a service has sent back.
func SecretHider(u *url.URL, others ...string) *strings.Replacer {
	var secrets []string
	if u.User != nil {
		password, _ := u.User.Password()
		secrets = append(secrets, password, base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password)))
	}

	values := append([]string{u.User.Username(), u.RawQuery}, others...)
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		value := pair[strings.IndexByte(pair, '=')+1:]
		decoded, _ := url.QueryUnescape(value)
		values = append(values, value, decoded)
	}
	for segment := range strings.SplitSeq(u.Path+"/"+u.EscapedPath(), "/") {
		if isToken(segment) {
			values = append(values, segment)
		}
	}
	secrets = append(secrets, slices.DeleteFunc(values, func(s string) bool { return len(s) < minSecret })...)

	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) }) // the replacer takes the first match
	var pairs []string
	for _, s := range secrets {
		if s != "" {
			pairs = append(pairs, s, "xxxxx")
		}
	}
	return strings.NewReplacer(pairs...)
}

// connectTimeout limits the DNS lookup with the TCP handshake, and then the TLS handshake.
const connectTimeout = 5 * time.Second

// NewTransport returns a transport for requests to u. Each request has its own connection, so net/http never repeats
// one.
func NewTransport(u *url.URL) *http.Transport {
	return &http.Transport{
		Proxy:                  proxyFor(u.Hostname()),
		DialContext:            (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:        &tls.Config{ClientSessionCache: tls.NewLRUClientSessionCache(1)},
		TLSHandshakeTimeout:    connectTimeout,
		DisableKeepAlives:      true,
		MaxResponseHeaderBytes: 1 << 20,
	}
}

// proxyFor returns how to choose a proxy for a host. A proxy would resolve any name for this machine to itself, and
// net/http exempts only some of those names.
func proxyFor(host string) func(*http.Request) (*url.URL, error) {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if ip := net.ParseIP(host); ip.IsLoopback() || ip.IsUnspecified() || host == "localhost" ||
		strings.HasSuffix(host, ".localhost") {
		return nil
	}
	return http.ProxyFromEnvironment
}

// StatusText returns a text such as "status 404 Not Found".
func StatusText(code int) string {
	return strings.TrimSpace(fmt.Sprintf("status %d %s", code, http.StatusText(code)))
}

// RetryAfter returns the delay that a response's Retry-After header requests, or 0.
func RetryAfter(resp *http.Response) time.Duration {
	value := resp.Header.Get("Retry-After")
	// Some servers send fractions.
	if seconds, err := strconv.ParseFloat(value, 64); err == nil && seconds >= 0 && seconds <= math.MaxUint32 {
		return time.Duration(seconds * float64(time.Second))
	}
	if at, err := http.ParseTime(value); err == nil {
		return max(time.Until(at), 0)
	}
	return 0
}
