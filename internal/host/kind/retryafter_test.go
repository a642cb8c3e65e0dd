package kind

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
