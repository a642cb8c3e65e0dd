package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestStartIsReportedAfterTheConnections(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		check           string
		upAt, stoppedAt time.Duration
		want            time.Duration
	}{
		"the relay connects":       {"relay", time.Second, never, time.Second},
		"the fold subscribes":      {"fold", 2 * time.Second, never, 2 * time.Second},
		"the device broker is off": {"device", never, never, startTimeout},
		"another check fails":      {"disk", never, never, startPoll},
		"the node stops first":     {"inbound", never, time.Second, never},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, reportedAt := time.Now(), never
				n := &Node{http: &httpServer{}}
				n.o.apps.Started = func(string) { reportedAt = time.Since(start) }
				n.http.check(c.check, func(context.Context) (string, error) {
					if time.Since(start) < c.upAt {
						return "down", nil
					}
					return "", nil
				})

				ctx, cancel := context.WithTimeout(t.Context(), c.stoppedAt)
				defer cancel()
				n.reportStart(ctx)

				if reportedAt != c.want {
					t.Errorf("the start was reported after %v, want %v", reportedAt, c.want)
				}
			})
		})
	}
}
