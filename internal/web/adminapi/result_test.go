package adminapi_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/record/journal"
	"postrider/internal/test/testkit"
	"postrider/internal/web/adminapi"
	"postrider/internal/web/httpapi"
	"postrider/node"
)

const (
	asSender = "Authorization: Bearer " + inputToken
	returned = `{"postrider_journal":4,"outcome":{"result":` + odd + `},"progress":` + odd + `,"journal":[{}]}`
)

func shareA(o *node.Options) { o.ShareResults = []string{"a"} }

func (d *dev) result(run string) []byte {
	d.t.Helper()
	return d.do(200, "GET", runs+run+"/result", "", asSender)
}

// awaitResult returns when n requests wait. Its function then returns the response of one, or the detail of its problem.
func (d *dev) awaitResult(ctx context.Context, n int, r httpapi.ResultRequest) func() []byte {
	api := adminapi.New(httpapi.NewAccess(httpapi.AccessOptions{}), adminapi.Options{Store: d.node.Store()})
	r.Tenant, r.Agent, r.Wait = "default", "a", time.Hour

	responses := make(chan []byte, n)
	for range n {
		go func() {
			body, _, p := api.Result(ctx, r)
			if p != nil {
				body = []byte(p.Detail)
			}
			responses <- body
		}()
	}
	testkit.Eventually(d.t, "the requests wait", func() bool { return api.Waiting() == n })
	return func() []byte { return testkit.Receive(d.t, "the result", responses) }
}

func TestResultEndsEveryWait(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir(), shareA)
	for run, c := range map[string]struct{ typ, state, want string }{
		"done":     {"done", returned, `"status":"done","result":` + odd + `,"progress":` + odd},
		"reduced":  {"done", string(journal.OutcomeOnly([]byte(returned))), `"result":` + odd + `,"progress":` + odd},
		"handler":  {"done", `{"progress":1}`, `"status":"done","result":null,"progress":null`},
		"failed":   {"fail", `{"postrider_journal":4,"outcome":{"error":"no\n at"}}`, `"reason":"no","cause":"failure","code":402`},
		"stored":   {"fail", `{"postrider_journal":4,"outcome":{"error":"x","cause":"cancelled"}}`, `"status":"cancelled"`},
		"paused":   {"retryable", "1", `"reason":"the run is paused","cause":"paused"`},
		"approval": {"pay", "1", `"reason":"a call of pay awaits approval","cause":"awaiting_approval"`},
		"unknown":  {"flaky", "1", `"reason":"a call of flaky is uncertain","cause":"uncertain"`},
		"refused":  {"start", "0", `"reason":"the start was refused: invalid input","cause":"dead_start"`},
	} {
		d.send(node.Input{Run: run, Data: []byte(`{"postrider_journal":4,"waiting":["start"]}`)})
		contains(t, d.do(200, "GET", runs+run+"/result?wait=1ms", "", asSender), `"status":"running"`)

		next := d.awaitResult(t.Context(), 20, httpapi.ResultRequest{Run: run})
		d.send(node.Input{Run: run, Type: c.typ, Data: []byte(c.state)})
		for range 20 {
			contains(t, next(), c.want)
		}
		contains(t, d.result(run), c.want)
	}

	contains(t, d.get(runs+"paused/result"), "out of paper")
	d.send(node.Input{Run: "refused", Type: "start"})
	contains(t, d.result("refused"), `"status":"running"`)
}

func TestResultFollowsAnOperator(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := startDev(t, dir, shareA)
	d.send(node.Input{Run: "r", Type: "pay"})

	next := d.awaitResult(t.Context(), 1, httpapi.ResultRequest{Run: "r", UntilEnd: true})
	command(t, dir, "runs cancel r --force") // in another process
	contains(t, next(), `"status":"cancelled"`)

	d.send(node.Input{Run: "again"})
	d.send(node.Input{Run: "again", Type: "done"})
	d.post(runs+"again/rewind", `{"to":1}`)
	contains(t, d.result("again"), `"status":"running"`)

	ctx, stop := context.WithCancel(t.Context())
	next = d.awaitResult(ctx, 1, httpapi.ResultRequest{Run: "again"})
	stop()
	contains(t, next(), "the node is stopping")
}

func TestResultNoticesAChildThatNeedsAnOperator(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir(), shareA)
	const asking = `{"postrider_journal":4,"open":[{"id":"t.0","kind":"ask"`
	const want = `"reason":"in a child workflow, a call awaits approval"`

	d.send(node.Input{Run: "parent"})
	next := d.awaitResult(t.Context(), 1, httpapi.ResultRequest{Run: "parent"})
	d.send(node.Input{Run: "parent", Type: "child", Data: []byte(asking + `,"detach":true}]}`)})
	d.send(node.Input{Agent: "b", Run: "secret", Type: "pay"})
	contains(t, next(), want)

	d.send(node.Input{Run: "top", Data: []byte(asking + `,"child":{"agent":"a","run":"parent"}}]}`)})
	contains(t, d.result("top"), want)
	contains(t, d.get(runs+"top/result"), "in the child workflow secret, a call of pay awaits approval")

	d.send(node.Input{Run: "parent", Data: []byte(`{"postrider_journal":4}`)}) // the ask has timed out
	contains(t, d.result("top"), `"status":"running"`)
}

func TestUncertainCallOfAnUnattendedAgentNeedsNoOperator(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	d.send(node.Input{Run: "r", Type: "flaky"})
	d.call("r", query.CallUncertain)

	api := adminapi.New(httpapi.NewAccess(httpapi.AccessOptions{}),
		adminapi.Options{Store: d.node.Store(), Unattended: func() []string { return []string{"a"} }})
	body, _, _ := api.Result(t.Context(), httpapi.ResultRequest{Tenant: "default", Agent: "a", Run: "r"})
	contains(t, body, `"status":"running"`)
}

func TestUnattendedRunThatWaitsForOtherCodeNeedsAnOperator(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir(), func(o *node.Options) { o.Unattended = []string{"a"} })
	d.do(202, "POST", runs+"r/inputs?type=broken", "1")
	contains(t, d.get(runs+"r/result?wait=5m"), `"cause":"broken"`)
}

func TestSendersReadOnlySharedResults(t *testing.T) {
	t.Parallel()
	const agents = "/v1/tenants/default/agents/"
	dir := t.TempDir()
	d := startDev(t, dir, func(o *node.Options) { o.Agents["gone"] = agent.Func(step) })
	d.do(202, "POST", agents+"gone/runs/asleep/inputs?in=24h", "1")
	d.stop()
	d = startDev(t, dir, shareA, func(o *node.Options) { o.Routes = map[string]node.Route{"far": {Node: "n2"}} })

	unknown := d.do(404, "GET", runs+"r/result?wait=5m", "", asSender)
	d.send(node.Input{Agent: "b", Run: "r", Type: "done", Data: []byte(returned)})
	contains(t, d.do(404, "GET", runs+"r/result", "", asSender), string(unknown))
	contains(t, d.do(403, "GET", agents+"b/runs/r/result", "", asSender), "--share-results b")
	d.do(401, "GET", runs+"r/result", "", "Authorization: Bearer wrong")
	contains(t, d.get(agents+"b/runs/r/result"), odd)

	contains(t, d.do(404, "GET", agents+"far/runs/r/result", ""), "routed to node n2")
	contains(t, d.get(agents+"gone/runs/asleep/result"), `"cause":"unhosted"`)
	d.send(node.Input{Agent: "gone", Run: "g"})
	contains(t, d.get(agents+"gone/runs/g/result?wait=5m"), `"cause":"unhosted"`)
	for bad := range strings.FieldsSeq("wait=6m wait=1s&wait=2s until=done token=x") {
		d.do(400, "GET", runs+"r/result?"+bad, "")
	}
	d.stop()

	d = startDev(t, dir, func(o *node.Options) { o.TokenFile, o.AdminTokenFile = "", "" })
	d.get(agents + "b/runs/r/result")
	d.stop()

	d = startDev(t, dir, shareA, func(o *node.Options) { o.TokenFile, o.AdminTokenFile, o.Dev = "", "", nil })
	d.do(403, "GET", agents+"b/runs/r/result", "")
	d.do(404, "GET", runs+"r/result", "")
}
