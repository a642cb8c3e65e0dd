package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// foreign says why a request may be a page's in some browser, and not its user's; "": it is not. Such a page reaches an
// address that is only its user's to reach: from another origin (the browser says so), or from the page's own, whose name
// resolves to the node's address by then. own is the host that was given to listen on.
func foreign(r *http.Request, own string) string {
	host := hostOf(r.Host)
	if _, err := netip.ParseAddr(host); err != nil && !strings.EqualFold(host, "localhost") && !strings.EqualFold(host, own) {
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
