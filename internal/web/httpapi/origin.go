package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// crossSiteReason returns the reason to suspect that a web page sent the request, or "" if there is none. A page can reach a
// loopback address from another origin, which the browser reports, or from its own origin by DNS rebinding. listenHost is
// the host that was passed to Listen.
//
// If the API requires a token, any Host is allowed: a page that rebinds its own name has no token, and browsers keep Basic
// credentials by origin. They do attach those credentials to cross-site requests, so the other checks still apply.
func crossSiteReason(r *http.Request, listenHost string, tokenRequired bool) string {
	if reason := foreignOriginReason(r, listenHost, tokenRequired); reason != "" {
		return reason
	}
	for _, site := range r.Header.Values("Sec-Fetch-Site") {
		if site != "same-origin" && site != "none" {
			return "the Sec-Fetch-Site header must be same-origin or none; cross-site requests are not allowed"
		}
	}
	return ""
}

// foreignOriginReason is the part of crossSiteReason that checks the Host and Origin headers.
func foreignOriginReason(r *http.Request, listenHost string, tokenRequired bool) string {
	if !tokenRequired && !isOwnHost(hostOf(r.Host), listenHost) {
		return "without a token, the Host header must be localhost, an IP address, or the host name that the node listens on"
	}
	for i, origin := range r.Header.Values("Origin") {
		plain := r.TLS == nil && isOrigin(origin, "http", ":80", r.Host)
		encrypted := (r.TLS != nil || tokenRequired) && isOrigin(origin, "https", ":443", r.Host) // a proxy may have ended TLS
		if i > 0 || !plain && !encrypted {
			return "the Origin header does not match the request's host; cross-origin requests are not allowed"
		}
	}
	return ""
}

// isTopLevelNavigation reports whether a browser loads a page into a tab. The page that links to it cannot read the response.
func isTopLevelNavigation(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "document"
}

func isOwnHost(host, listenHost string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || strings.EqualFold(host, "localhost") || strings.EqualFold(host, listenHost)
}

// isOrigin reports whether origin is scheme://host. Either may omit the scheme's default port.
func isOrigin(origin, scheme, defaultPort, host string) bool {
	at, ok := strings.CutPrefix(origin, scheme+"://")
	return ok && strings.EqualFold(strings.TrimSuffix(at, defaultPort), strings.TrimSuffix(host, defaultPort))
}

// hostOf returns the value of a Host header without the port and without IPv6 brackets.
func hostOf(hostport string) string {
	if host, _, err := net.SplitHostPort(hostport); err == nil {
		return host
	}
	return strings.TrimSuffix(strings.TrimPrefix(hostport, "["), "]")
}
