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
func crossSiteReason(r *http.Request, listenHost string) string {
	host := hostOf(r.Host)
	if _, err := netip.ParseAddr(host); err != nil && !strings.EqualFold(host, "localhost") && !strings.EqualFold(host, listenHost) {
		return "the Host header must be localhost, an IP address, or the host name that the node listens on"
	}
	for i, origin := range r.Header.Values("Origin") {
		scheme, at, _ := strings.Cut(origin, "://")
		if i > 0 || scheme != "http" || !strings.EqualFold(strings.TrimSuffix(at, ":80"), strings.TrimSuffix(r.Host, ":80")) {
			return "the Origin header does not match the request's host; cross-origin requests are not allowed"
		}
	}
	for _, site := range r.Header.Values("Sec-Fetch-Site") {
		if site != "same-origin" && site != "none" {
			return "the Sec-Fetch-Site header must be same-origin or none; cross-site requests are not allowed"
		}
	}
	return ""
}

// hostOf returns the value of a Host header without the port and without IPv6 brackets.
func hostOf(hostport string) string {
	if host, _, err := net.SplitHostPort(hostport); err == nil {
		return host
	}
	return strings.TrimSuffix(strings.TrimPrefix(hostport, "["), "]")
}
