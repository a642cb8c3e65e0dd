package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"
)

type basePathKey struct{}

// WithBasePath returns r with the path of a public URL as its BasePath, if r is for that URL's host. Such a request has
// passed a reverse proxy that removed the path. public may be nil.
func WithBasePath(r *http.Request, public *url.URL) *http.Request {
	if public == nil || public.Path == "" {
		return r
	}

	defaultPort := map[string]string{"http": "80", "https": "443"}[public.Scheme]
	asked := url.URL{Host: r.Host}
	samePort := cmp.Or(asked.Port(), defaultPort) == cmp.Or(public.Port(), defaultPort)
	if !samePort || !strings.EqualFold(asked.Hostname(), public.Hostname()) {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), basePathKey{}, public.EscapedPath()))
}

// BasePath returns what the browser must put before this server's paths. It is empty or starts with a slash.
func BasePath(r *http.Request) string {
	path, _ := r.Context().Value(basePathKey{}).(string)
	return path
}
