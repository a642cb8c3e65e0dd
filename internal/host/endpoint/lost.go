package endpoint

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// LostAnswer reports whether a response comes from an intermediary that may have forwarded the request, and has no
// answer to it. The service may then have acted. It is for the statuses that otherwise mean a refusal: 4xx and 503. body is
// the start of the response's body.
func LostAnswer(resp *http.Response, body []byte) bool {
	code := resp.StatusCode
	text := resp.Status + "\n" + string(body) // Varnish and Fastly give the cause in the status line

	if cause := proxyError.FindStringSubmatch(strings.Join(resp.Header.Values("Proxy-Status"), ",")); cause != nil &&
		!notForwarded.MatchString(cause[1]) {
		return true
	}

	switch {
	case squidLost.MatchString(resp.Header.Get("X-Squid-Error")):
		return true
	case code == http.StatusRequestTimeout:
		// The standard reserves it for an incomplete request, but Envoy and timeout middleware send it for a slow handler.
		return resp.Header.Get("Retry-After") == ""
	case code == http.StatusServiceUnavailable:
		return !neverConnected.MatchString(text) && (gaveUp.MatchString(text) || isPlatformError(resp, body))
	}
	return code == statusClientClosed
}

const statusClientClosed = 499 // a proxy passes it on when the hop in front of the service has given up

// ServiceDown reports whether a status is one with which Cloudflare says that it could not connect to the service.
func ServiceDown(code int) bool { return slices.Contains([]int{521, 523, 525, 526, 530}, code) }

var (
	// proxyError finds the error type in Proxy-Status (RFC 9209), and notForwarded lists those that precede the request.
	proxyError   = regexp.MustCompile(`;\s*error="?([a-z_]+)`)
	notForwarded = regexp.MustCompile(
		`^(dns_|destination_|tls_cert|http_request_|connection_(refused|timeout|limit)|proxy_(config|loop))`)

	// neverConnected matches the causes for which Envoy and Fastly have not sent the request. Envoy names the latest cause
	// after it has retried, so such a text proves nothing.
	neverConnected = regexp.MustCompile(
		`(?i)headers\. reset reason: (overflow|connection timeout|((local|remote) )?connection failure)|` +
			`503 (connection (refused|timed out)|backend is unhealthy|backend\.max_conn)`)

	// gaveUp matches the 503 of an intermediary that has lost the connection or stopped waiting.
	gaveUp = regexp.MustCompile(`(?i)` + strings.Join([]string{
		`reset reason|reset before headers|upstream.reset`, // Envoy
		`backend (fetch|read|write)|guru medit?ation`,      // Varnish, Fastly
		`herokucdn\.com/error-pages/application-error`,     // Heroku
		`zero size object`, // Akamai
		`worker exceeded resource limits|error code: 1102`, // Cloudflare
		`our services aren.{1,6}t available right now`,     // Azure Front Door
		`downtime or capacity\nproblems`,                   // Apache, also when a FastCGI process dies
		`timed? ?out|time-out|deadline exceeded`,
		`connection (was )?(closed|reset|lost|terminat|abort)|socket hang up`,
	}, "|"))

	squidLost = regexp.MustCompile(`^ERR_(READ_ERROR|READ_TIMEOUT|WRITE_ERROR|ZERO_SIZE_OBJECT)`)
)

// isPlatformError recognizes the 503 that Amazon API Gateway and Google Cloud Run send for a timeout or a lost connection.
// Its body has only the name of the status.
func isPlatformError(resp *http.Response, body []byte) bool {
	text := strings.ReplaceAll(strings.TrimSpace(string(body)), `": "`, `":"`)
	return resp.Header.Get("Apigw-Requestid") != "" && text == `{"message":"Service Unavailable"}` ||
		resp.Header.Get("Server") == "Google Frontend" && text == "Service Unavailable"
}
