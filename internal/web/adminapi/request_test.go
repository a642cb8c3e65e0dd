package adminapi_test

import (
	"fmt"
	"strings"
	"testing"

	"postrider/executor/query"
	"postrider/internal/web/adminapi"
	"postrider/node"
)

func TestRefusedRequestsChangeNothing(t *testing.T) {
	t.Parallel()
	s := newSample(t)
	api := serveIdle(t, s.dir)
	before := string(api.get("/v1/audit"))
	rewind, call := "POST "+runs+"long/rewind", "POST /v1/calls/"+s.calls["flaky-x"]
	otherList := field[string](t, api.get("/v1/runs?limit=1"), "next_cursor")
	otherBranch := field[string](t, api.get(runs+"paid"), "branch")
	for _, c := range []struct {
		status               int
		field, request, body string
	}{
		{400, "limit", "GET /v1/runs?limit=0", ""},
		{400, "limit", "GET /v1/runs?limit=1001", ""},
		{400, "limit", "GET /v1/runs?limit=1&limit=1", ""},
		{400, "status", "GET /v1/runs?status=asleep", ""},
		{400, "tenant", "GET /v1/tenants/a%20b/runs", ""},
		{400, "cursor", "GET /v1/runs?cursor=abc", ""},
		{400, "cursor", "GET /v1/inbox?cursor=" + otherList, ""},
		{400, "cursor", "GET /v1/runs?agent=a&cursor=" + otherList, ""},
		{400, "run", "GET /v1/calls?run=", ""},
		{400, "state", "GET /v1/inbox?state=consumed", ""},
		{400, "state", "GET /v1/outbox?state=dead,", ""},
		{400, "data", "GET /v1/inbox?data=1", ""},
		{400, "step", "GET " + runs + "long/steps/9223372036854775807", ""},
		{400, "cursor", "GET " + runs + "long/activity?cursor=1", ""},
		{400, "cursor", "GET /v1/fold/changes?cursor=1", ""},
		{400, "since", "GET /v1/fold/events?since=1h&until=2h", ""},
		{400, "until", "GET /v1/fold/events?until=tomorrow", ""},
		{400, "to", rewind, ""},
		{400, "to", rewind, `{"to":-1}`},
		{400, "to", rewind, `{"to":1.5}`},
		{400, "to", rewind, `{"to":1,"to":2}`},
		{400, "To", rewind, `{"To":1}`},
		{400, "dry_run", rewind, `{"to":1,"dry_run":null}`},
		{400, "dry_run", rewind + "?dry_run=true", `{"to":1}`},
		{400, "body", rewind, `{"to":1}{}`},
		{400, "body", rewind, `[]`},
		{400, "body", rewind, "{\"to\":1,\"reason\":\"\xff\"}"},
		{400, "reason", rewind, `{"to":1,"reason":"a\nb"}`},
		{400, "inputs", rewind, `{"to":1,"inputs":["two"],"all_inputs":true}`},
		{400, "inject", rewind, `{"to":1,"inject":null}`},
		{400, "inject.data", rewind, `{"to":1,"inject":{"type":"t"}}`},
		{400, "inject.type", rewind, `{"to":1,"inject":{"type":"","data":1}}`},
		{400, "inject.id", rewind, `{"to":1,"inject":{"type":"t","data":1,"id":"x"}}`},
		{400, "agents", "POST /v1/runs/resume", `{"agents":[]}`},
		{400, "agents", "POST /v1/runs/resume", `{"agents":[null]}`},
		{400, "drop_older", "POST /v1/runs/resume", `{"drop_older":5}`},
		{400, "drop_older", "POST /v1/runs/resume", `{"drop_older":""}`},
		{400, "drop_older", "POST /v1/tenants/default/agents/b/runs/paused-x/drop-and-resume", `{"drop_older":"-1s"}`},
		{400, "drop_older", "POST /v1/tenants/default/agents/b/runs/paused-x/drop-and-resume", `{}`},
		{404, "", "POST " + runs + "paused-x/drop-pending", ""},
		{400, "body", "POST /v1/inbox/drop", ""},
		{400, "body", "POST /v1/inbox/drop", `{"run":"dead-x","all":true}`},
		{400, "all", "POST /v1/inbox/drop", `{"all":false}`},
		{400, "run", "POST /v1/inbox/drop", `{"run":""}`},
		{400, "numbers", "POST /v1/inbox/drop", `{"numbers":[]}`},
		{400, "numbers", "POST /v1/inbox/drop", `{"numbers":[0]}`},
		{400, "reason", "POST /v1/calls/" + s.calls["pay-x"] + "/reject", `{"reason":" "}`},
		{400, "body", call + "/resolve", `{"result":1,"error":"x"}`},
		{400, "error", call + "/resolve", `{"error":""}`},
		{404, "", "GET " + runs + "none", ""},
		{404, "", "GET " + runs + "~node", ""},
		{404, "", "GET " + runs + "paused-x", ""}, // of agent b
		{404, "", "GET " + runs + "paused-x/activity", ""},
		{404, "", "POST " + runs + "paused-x/resume", ""},
		{404, "", "GET " + runs + "long/steps/4", ""},
		{404, "", "GET " + runs + "long/steps/1?branch=" + otherBranch, ""},
		{404, "", rewind, `{"to":4}`},
		{404, "", "GET /v1/tenants/default/inbox?run=none", ""},
		{404, "", "GET /v1/tenants/default/outbox?run=none", ""},
		{404, "", "GET /v1/tenants/default/calls?run=none", ""},
		{404, "", "POST /v1/tenants/default/inbox/drop", `{"run":"none"}`},
		{404, "", "POST /v1/tenants/other/inbox/drop", `{"numbers":[1]}`},
		{404, "", "POST /v1/calls/none/approve", ""},
		{404, "", "DELETE /v1/outbox/folds/none", ""},
		{404, "", "GET /v1/fold/tenants/default/runs/none", ""},
		{404, "", "GET /v1/fold/tenants/default/runs/long?history=2", ""},
		{404, "", "POST /v1/fold/nodes/none/accept", ""},
		{404, "", "POST /v1/fold/nodes/none/retire", ""},
		{409, "", rewind, `{"to":1,"expect_step":0}`},
		{409, "", "DELETE " + runs + "long", ""},
		{409, "", "POST " + runs + "long/resume", ""},
		{400, "expect_step", "POST /v1/tenants/shop/agents/a/runs/void/skip-undo", `{}`},
		{409, "", "POST /v1/tenants/shop/agents/a/runs/void/skip-undo", `{"expect_step":0}`},
		{409, "", "POST /v1/tenants/default/agents/b/runs/paused-x/skip-undo", `{"expect_step":0}`},
		{409, "", "POST /v1/inbox/requeue", `{"numbers":[1]}`},
		{409, "", call + "/approve", ""},
		{409, "", "GET /v1/fold/changes?cursor=other-1-1", ""},
		{413, "", "POST /v1/runs/resume", `{"reason":"` + strings.Repeat("x", 256<<10) + `"}`},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		body := api.do(c.status, method, path, c.body)
		if c.field != "" {
			contains(t, body, `"field":"`+c.field+`"`)
		}
		if strings.Contains(string(body), " --") {
			t.Errorf("%s: %s names a flag", c.request, body)
		}
	}
	api.do(415, "POST", "/v1/runs/resume", "{}", "Content-Type: text/plain")
	for _, rt := range adminapi.Routes() {
		path := wildcard.ReplaceAllString(rt.Path, "1")
		contains(t, api.do(400, rt.Method, path+"?other=1", ""), `"field":"other"`)
		contains(t, api.do(400, rt.Method, path, `{"other":1}`), `"field":"other"`)
	}
	if resp, body := api.exchange(api.request("POST", "/v1/tenants//inbox/drop", `{"all":true}`)); resp.StatusCode != 404 {
		t.Errorf("an empty tenant gives %d %s", resp.StatusCode, body)
	}
	if after := string(api.get("/v1/audit")); after != before {
		t.Errorf("a refused request was applied: %s", after)
	}
}

func TestWrongMethodsListTheAllowedOnes(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	for path, want := range map[string]string{runs + "r": "GET, HEAD, DELETE", runs + "r/rewind": "POST", "/openapi.json": "GET, HEAD"} {
		if resp, _ := d.exchange(d.request("PUT", path, "")); resp.StatusCode != 405 || resp.Header.Get("Allow") != want {
			t.Errorf("PUT %s: status %d, Allow %q, want 405 and %q", path, resp.StatusCode, resp.Header.Get("Allow"), want)
		}
	}
	for _, path := range []string{"/v1/runs", "/v1/fold/changes/stream"} {
		if resp, _ := d.exchange(d.request("HEAD", path, "")); resp.StatusCode != 200 {
			t.Errorf("HEAD %s: status %d", path, resp.StatusCode)
		}
	}
}

func TestJSONInBodiesIsKeptByteForByte(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	data := "[\r\n" + odd + "\n]"
	d.send(node.Input{Run: "r"})
	rewound := d.post(runs+"r/rewind", `{"to":0, "inject": {"data": `+data+` , "type":"flaky"}}`)
	id := d.call("r", query.CallUncertain)
	contains(t, d.get(runs+"r/steps/1"), `"id":"`+field[string](t, rewound, "injected"), `"source":"http"`, `"data":`+data+`}`, `"state":`+data+`,`, `"args":`+data+`,`)
	d.post("/v1/calls/"+id+"/resolve", `{"result": `+data+` }`)
	contains(t, d.get("/v1/calls/"+id), `"result":`+data+`,`)
	contains(t, d.get("/v1/calls"), `"result":`+data+`,`)

	largest := fmt.Sprintf(`{"to":0,"dry_run":true,"inject":{"type":"t","data":"%s"}}`, strings.Repeat("x", 8<<20-2))
	if resp, body := d.exchange(d.request("POST", runs+"r/rewind", largest)); resp.StatusCode != 200 {
		t.Errorf("the largest input cannot be injected: %s", body)
	}
}
