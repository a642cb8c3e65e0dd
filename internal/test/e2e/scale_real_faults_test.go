//go:build faults

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"postrider/internal/retry"
	"postrider/internal/test/testkit"
	"postrider/internal/web/httpapi"
)

// realNode is a node in a host. The test uses it only through HTTP.
type realNode struct {
	name, http, broker string
	host               *host
	running            bool
}

// start returns when the node is healthy.
func (n *realNode) start(ctx context.Context) error {
	if err := n.host.startNode(n.name, n.http, n.broker); err != nil {
		return err
	}
	n.running = true
	return poll(ctx, func() error { return checkHealth(ctx, n.http) })
}

// stop returns when the node no longer answers, so that a later start does not take its health for that of the next one.
func (n *realNode) stop(ctx context.Context) error {
	if err := n.host.stopNode(n.name); err != nil {
		return err
	}
	n.running = false
	return poll(ctx, func() error {
		if _, _, err := testkit.Fetch(ctx, "http://"+n.http+"/livez"); err != nil {
			return nil
		}
		return fmt.Errorf("%s has not stopped", n.name)
	})
}

// give returns when the node has stored the input.
func (n *realNode) give(ctx context.Context, in scaleInput) error {
	url := fmt.Sprintf("http://%s/v1/tenants/default/agents/%s/runs/%s/inputs", n.http, scaleAgent, in.run)
	code, body, err := testkit.Fetch(ctx, url, in.data, "Idempotency-Key: "+in.id)
	if err == nil && code != http.StatusAccepted {
		err = fmt.Errorf("input %s: status %d: %s", in.id, code, body)
	}
	return err
}

// checkHealth returns an error with a line for each readiness check at addr that is not ok.
func checkHealth(ctx context.Context, addr string) error {
	_, body, err := testkit.Fetch(ctx, "http://"+addr+"/readyz")
	if err != nil {
		return err
	}

	var health httpapi.Readiness
	if err := json.Unmarshal(body, &health); err != nil || len(health.Checks) == 0 {
		return fmt.Errorf("/readyz: %q", body)
	}

	var failed []error
	for _, c := range health.Checks {
		if c.Status != "ok" {
			failed = append(failed, fmt.Errorf("check %s is %s: %s", c.Name, c.Status, c.Detail))
		}
	}
	return errors.Join(failed...)
}

// poll is testkit.Eventually for other goroutines than the test's. It returns the last error of check.
func poll(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()

	for {
		if err := check(); err == nil || !retry.Sleep(ctx, 250*time.Millisecond) {
			return err
		}
	}
}
