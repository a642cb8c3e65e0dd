package adminapi_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"postrider/agent"
	"postrider/internal/test/testkit"
	"postrider/node"
)

type reloadsOnce struct {
	agent.Func
	testkit.ReloadsOnce
}

func TestReloadIsAppliedOncePerKeyAndReportsAFailure(t *testing.T) {
	t.Parallel()
	n, err := node.Open(t.Context(), nodePath(t.TempDir()), node.Options{
		Name:           "n1",
		Listen:         "127.0.0.1:0",
		AdminTokenFile: tokenFile(t, adminToken),
		Agents:         map[string]agent.Agent{"a": agent.Func(step), "b": &reloadsOnce{Func: step}},
		Logger:         slog.New(slog.DiscardHandler),
	})
	must(t, err)
	start(t, func(ctx context.Context) error { return errors.Join(n.Run(ctx), n.Close()) })
	c := newClient(t, n.HTTPAddr())

	const want = `200 {"agents":[{"agent":"a","status":"skipped"},{"agent":"b","status":"reloaded"}]}` + "\n"
	if got := c.atOnce(action{method: "POST", path: "/v1/reload", body: `{"reason":"deploy"}`}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	contains(t, c.do(409, "POST", "/v1/reload", ""), "agent b keeps its old version: line 2: invalid")
	contains(t, c.do(400, "POST", "/v1/reload", `{"reason":"a\tb"}`), `"field":"reason"`)
	contains(t, c.get("/v1/audit"), `"detail":"deploy; reloaded b"`, `"detail":"agent b keeps its old version`)
}
