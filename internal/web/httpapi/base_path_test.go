package httpapi

import (
	"net/http"
	"net/url"
	"testing"
)

func TestBasePathAppliesOnlyToThePublicHost(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ public, host, want string }{
		{"https://gw.example/K%C3%B6ln", "GW.example", "/K%C3%B6ln"},
		{"https://gw.example:443/a", "gw.example", "/a"},
		{"http://[2001:db8::1]:8080/a", "[2001:db8::1]:8080", "/a"},
		{"https://gw.example/a", "gw.example:8420", ""},
		{"https://gw.example/a", "localhost", ""},
		{"https://gw.example", "gw.example", ""},
		{"", "gw.example", ""},
	} {
		public, err := url.Parse(c.public)
		if got := BasePath(WithBasePath(&http.Request{Host: c.host}, public)); got != c.want || err != nil {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
