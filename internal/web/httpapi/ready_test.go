package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
)

func fixedCheck(name, degraded string, err error) Check {
	return Check{name, func(context.Context) (string, error) { return degraded, err }}
}

func TestReadinessIsTheWorstOfItsChecks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ok, degraded, failing := fixedCheck("a", "", nil), fixedCheck("b", `no <broker> "x"`, nil), fixedCheck("c", "", errors.New("no disk"))
		for _, c := range []struct {
			checks []Check
			code   int
			want   string
		}{
			{nil, 200, `{"status":"ok","checks":[]}`},
			{[]Check{ok}, 200, `{"status":"ok","checks":[{"name":"a","status":"ok"}]}`},
			{[]Check{degraded, ok}, 200, `{"status":"degraded","checks":[{"name":"b","status":"degraded","detail":"no <broker> \"x\""},{"name":"a","status":"ok"}]}`},
			{[]Check{failing, degraded}, 503, `{"status":"failing","checks":[{"name":"c","status":"failing","detail":"no disk"},{"name":"b","status":"degraded","detail":"no <broker> \"x\""}]}`},
			{[]Check{degraded, failing}, 503, `{"status":"failing","checks":[{"name":"b","status":"degraded","detail":"no <broker> \"x\""},{"name":"c","status":"failing","detail":"no disk"}]}`},
		} {
			code, body, header := serveMonitoring(t, prometheus.NewRegistry(), c.checks...)("GET", "/readyz")
			var got, want Readiness
			if err := errors.Join(json.Unmarshal([]byte(body), &got), json.Unmarshal([]byte(c.want), &want)); err != nil {
				t.Fatalf("%v: %s", err, body)
			}
			if code != c.code || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%d %s, want %d %s", code, body, c.code, c.want)
			}
			if header.Get("Content-Type") != "application/json" || header.Get("Cache-Control") != "no-store" {
				t.Errorf("headers %v", header)
			}
		}
	})
}

// Results are not cached: every request runs the checks again.
func TestReadinessIsNotCached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		do := serveMonitoring(t, prometheus.NewRegistry(), Check{"a", func(context.Context) (string, error) {
			if asked++; asked == 2 {
				return "", errors.New("hangs")
			}
			return "", nil
		}})
		for _, want := range []int{200, 503, 200} {
			if code, body, _ := do("GET", "/readyz"); code != want {
				t.Errorf("%d, want %d: %s", code, want, body)
			}
		}
		if code, _, _ := do("GET", "/livez"); code != 200 || asked != 3 {
			t.Errorf("livez: status %d after %d calls of the check, want 200 after 3", code, asked)
		}
	})
}

// A check that ignores its context counts as failing and is not called again until it returns. It blocks neither the other
// checks nor shutdown.
func TestCheckThatHangsIsFailing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		var asked atomic.Int64
		do := serveMonitoring(t, prometheus.NewRegistry(), fixedCheck("fine", "", nil), Check{"hangs", func(context.Context) (string, error) {
			asked.Add(1)
			<-release
			return "", nil
		}}, fixedCheck("fine too", "", nil))
		for range 2 {
			code, body, _ := do("GET", "/readyz")
			var got Readiness
			if err := json.Unmarshal([]byte(body), &got); err != nil {
				t.Fatal(err)
			}
			want := []CheckResult{{"fine", "ok", ""}, {"hangs", "failing", "check timed out"}, {"fine too", "ok", ""}}
			if code != 503 || !slices.Equal(got.Checks, want) {
				t.Errorf("%d %s", code, body)
			}
		}
		if n := asked.Load(); n != 1 {
			t.Errorf("the hanging check was called %d times, want 1", n)
		}
		close(release)
		synctest.Wait()
		if code, body, _ := do("GET", "/readyz"); code != 200 {
			t.Errorf("after the check returned: %d %s", code, body)
		}
	})
}

func TestCheckHasADeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		do := serveMonitoring(t, prometheus.NewRegistry(), Check{"a", func(ctx context.Context) (string, error) {
			if _, ok := ctx.Deadline(); !ok {
				return "", errors.New("no deadline")
			}
			return "", nil
		}})
		if code, body, _ := do("GET", "/readyz"); code != 200 {
			t.Errorf("%d %s", code, body)
		}
	})
}
