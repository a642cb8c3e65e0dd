package endpoint

import (
	"net/http"
	"testing"
	"time"
)

func TestRetryAfterMayBeFractional(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]time.Duration{"3.5": 3500 * time.Millisecond, "-0.5": 0, "NaN": 0, "Inf": 0, "1e30": 0} {
		if got := RetryAfter(&http.Response{Header: http.Header{"Retry-After": {header}}}); got != want {
			t.Errorf("%q means %v, want %v", header, got, want)
		}
	}
}

func TestLocalServicesBypassTheProxy(t *testing.T) {
	t.Parallel()
	for host, direct := range map[string]bool{"127.0.0.1": true, "127.1.2.3": true, "::1": true, "0.0.0.0": true, "LocalHost.": true,
		"agent.localhost": true, "example.com": false, "192.0.2.1": false} {
		if got := proxyFor(host) == nil; got != direct {
			t.Errorf("%s: direct = %v", host, got)
		}
	}
}
