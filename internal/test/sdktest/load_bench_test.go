//go:build sdk

package sdktest

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"postrider/internal/test/testkit"
)

const inFlight = 32

// concurrently calls f count times, with inFlight calls at once.
func concurrently(t testing.TB, count int, f func() error) {
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(inFlight)
	for i := 0; i < count && ctx.Err() == nil; i++ {
		group.Go(f)
	}
	must(t, group.Wait())
}

// client keeps its connections open, unlike testkit.Fetch. Any goroutine may use it.
type client struct{ http.Client }

func newClient(t testing.TB) *client {
	c := &client{http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: inFlight}, Timeout: testkit.Timeout}}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

func (c *client) get(url string) (string, error)        { return c.send(http.MethodGet, url, "") }
func (c *client) post(url, body string) (string, error) { return c.send(http.MethodPost, url, body) }

// send sends the admin token with JSON or an empty body, and returns the body of a successful response.
func (c *client) send(method, url, body string) (string, error) {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+adminToken)
	if body != "" {
		request.Header.Set("Content-Type", "application/json")
	}

	response, err := c.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return "", fmt.Errorf("%s: %s: %s", url, response.Status, text)
	}
	return string(text), err
}

// startWorkflow starts a run with a new name.
func (n *node) startWorkflow(c *client, workflow, data string) error {
	_, err := c.post("http://"+n.addr+"/v1"+runPath(workflow, rand.Text())+"/inputs?type=start", data)
	return err
}
