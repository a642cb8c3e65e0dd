package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// crossSiteReason returns why a request may come from a web page instead of the user, or "". A page can reach a loopback
// address from another origin, which the browser reports, or from its own origin by DNS rebinding. listenHost is the host
// that was passed to Listen.
func crossSiteReason(r *http.Request, listenHost string) string {
	host := hostOf(r.Host)
	if _, err := netip.ParseAddr(host); err != nil && !strings.EqualFold(host, "localhost") && !strings.EqualFold(host, listenHost) {
		return "Host is not localhost, an IP address, or the name that the node was told to listen on"
	}
	for i, origin := range r.Header.Values("Origin") {
		scheme, at, _ := strings.Cut(origin, "://")
		if i > 0 || scheme != "http" || !strings.EqualFold(strings.TrimSuffix(at, ":80"), strings.TrimSuffix(r.Host, ":80")) {
			return "Origin is another than the one that the request goes to"
		}
	}
	for _, site := range r.Header.Values("Sec-Fetch-Site") {
		if site != "same-origin" && site != "none" {
			return "Sec-Fetch-Site says that another site's page sent it"
		}
	}
	return ""
}

// hostOf is a Host without its port and without brackets.
func hostOf(hostport string) string {
	if host, _, err := net.SplitHostPort(hostport); err == nil {
		return host
	}
	return strings.TrimSuffix(strings.TrimPrefix(hostport, "["), "]")
}
