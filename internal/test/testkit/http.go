package testkit

import (
	"context"
	"io"
	"net/http"
	"strings"
)

// Fetch sends a GET request, or a POST if more[0] is a JSON body that is not empty. Further arguments are "Name: value" headers.
func Fetch(ctx context.Context, url string, more ...string) (code int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if len(more) > 0 && more[0] != "" {
		req, err = http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(more[0]))
	}
	if err != nil {
		return 0, nil, err
	}
	if req.Method == http.MethodPost {
		req.Header.Set("Content-Type", "application/json")
	}
	for _, header := range more[min(1, len(more)):] {
		name, value, _ := strings.Cut(header, ": ")
		req.Header.Set(name, value)
	}
	req.Close = true // the next request may be for a new process on this port
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	return resp.StatusCode, body, err
}
