package adminapi_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/internal/mqtt/devbroker"
	"postrider/internal/test/testkit"
	"postrider/internal/web/adminapi"
	"postrider/node"
)

var wildcard = regexp.MustCompile(`\{\w+\}`)

func TestEveryRouteNeedsTheAdminToken(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	for _, rt := range append(adminapi.Routes(), adminapi.RouteInfo{Method: "POST", Path: runs + "r/inputs?wait=1s"}) {
		path := wildcard.ReplaceAllString(rt.Path, "1")
		d.do(401, rt.Method, path, "", "Authorization: ")
		d.do(403, rt.Method, path, "", "Authorization: Bearer "+inputToken)
		d.do(403, rt.Method, path, "", "Origin: http://other.example")
	}
	d.do(200, "GET", "/openapi.json", "", "Authorization: ")
}

func TestEachProcessNamesTheOther(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startDev(t, dir).stop()
	nodeOnly := serveIdle(t, dir, func(o *adminapi.Options) { o.Fold = nil })

	broker, err := devbroker.Start("", nil)
	must(t, err)
	t.Cleanup(func() { broker.Close() })
	var log testkit.Log
	o := node.FoldOptions{Broker: node.Broker{URL: broker.URL()}, Listen: "127.0.0.1:0", AdminTokenFile: tokenFile(t, adminToken), Logger: slog.New(slog.NewTextHandler(&log, nil))}
	start(t, func(ctx context.Context) error { return node.RunFold(ctx, filepath.Join(dir, "own.db"), o) })
	listening := regexp.MustCompile(`http=(\S+)`)
	testkit.Eventually(t, "the fold's address", func() bool { return listening.MatchString(log.String()) })
	foldOnly := newClient(t, listening.FindStringSubmatch(log.String())[1])
	foldOnly.get("/v1/fold/runs")
	foldOnly.do(401, "GET", "/v1/fold/runs", "", "Authorization: ")

	for _, rt := range adminapi.Routes() {
		c, want := foldOnly, "postrider serve"
		if strings.HasPrefix(rt.Path, "/v1/fold/") {
			c, want = nodeOnly.client, "postrider fold"
		}
		contains(t, c.do(404, rt.Method, wildcard.ReplaceAllString(rt.Path, "1"), ""), want)
	}
}

func TestOnlyActionsWakeTheNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startDev(t, dir).stop()
	var wakes atomic.Int64
	api := serveIdle(t, dir, func(o *adminapi.Options) { o.Wake = func() { wakes.Add(1) } })
	api.get("/v1/runs")
	api.post("/v1/runs/resume", "")
	if n := wakes.Load(); n != 1 {
		t.Errorf("%d wakes, want 1", n)
	}
}
