package control

import (
	"net/url"
	"strings"
	"testing"
)

func FuzzParsePublicURL(f *testing.F) {
	for _, seed := range []string{"HTTPS://Edge.example:8443/a/../é/", "http://[::1]//x", "http://a:b@c", "http://0x7f.1"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParsePublicURL(text)
		if err != nil {
			return
		}

		u, err := url.Parse(got)
		if err != nil || u.Host == "" || strings.ContainsAny(got, `@?#\ `) || strings.HasSuffix(got, "/") {
			t.Fatalf("%q became %q: %v", text, got, err)
		}
		if again, err := ParsePublicURL(got); again != got {
			t.Fatalf("%q became %q, and then %q: %v", text, got, again, err)
		}
	})
}
