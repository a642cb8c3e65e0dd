package adminapi_test

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"postrider/internal/web/adminapi"
	"postrider/node"
)

func TestDocumentHasEveryRoute(t *testing.T) {
	t.Parallel()
	startDev(t, t.TempDir())
	spec.Lock()
	defer spec.Unlock()
	if !spec.doc.IsOpenAPI31OrLater() {
		t.Errorf("version %s", spec.doc.OpenAPI)
	}
	documented := map[string]string{}
	for path, item := range spec.doc.Paths.Map() {
		for method, op := range item.Operations() {
			if op.Security == nil { // the others belong to package httpapi, or to no database
				documented[method+" "+path] = fmt.Sprint(queryParameters(op), bodyFields(op))
			}
		}
	}
	manual, err := os.ReadFile("../../../docs/reference/http.md")
	must(t, err)
	short := strings.NewReplacer("/v1/tenants/{tenant}/agents/{agent}/runs/{run}", "RUN", "/v1/tenants/{tenant}", "SCOPE")
	for _, rt := range adminapi.Routes() {
		name := rt.Method + " " + rt.Path
		if got, want := documented[name], fmt.Sprint(rt.Parameters, rt.Fields); got != want {
			t.Errorf("%s: the document has the parameters and fields %q, want %s", name, got, want)
		}
		delete(documented, name)
		if row := short.Replace(name) + "`"; !strings.Contains(string(manual), row) && !strings.Contains(string(manual), strings.Replace(row, "/v1", "SCOPE", 1)) {
			t.Errorf("docs/reference/http.md does not list %s", name)
		}
	}
	for name := range documented {
		t.Errorf("%s is in the document but has no route", name)
	}
}

func queryParameters(op *openapi3.Operation) (names []string) {
	for _, p := range op.Parameters {
		if p.Value.In == "query" {
			names = append(names, p.Value.Name)
		}
	}
	slices.Sort(names)
	return names
}

func bodyFields(op *openapi3.Operation) []string {
	if op.RequestBody == nil {
		return nil
	}
	schema := op.RequestBody.Value.Content["application/json"].Schema
	fields := openapi3.Schemas{}
	for _, variant := range append(openapi3.SchemaRefs{schema}, schema.Value.OneOf...) {
		maps.Copy(fields, variant.Value.Properties)
	}
	return slices.Sorted(maps.Keys(fields))
}

func TestValidatorRejectsWrongExchanges(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	d.send(node.Input{Run: "r"})
	good, header := string(d.get("/v1/runs")), http.Header{"Content-Type": {"application/json"}}
	check := func(r *http.Request, status int, body string) error {
		_, err := validate(r, status, header, []byte(body))
		return err
	}
	must(t, check(d.request("GET", "/v1/runs", ""), 200, good))
	for old, wrong := range map[string]string{
		`"tenant":"default",`: ``,
		`"run":"r"`:           `"run":"r","extra":1`,
		`"step":1`:            `"step":"1"`,
		`"last_error":""`:     `"last_error":null`,
		`"status":"`:          `"status":"not-`,
		`"next_cursor":null`:  `"next_cursor":1`,
	} {
		if check(d.request("GET", "/v1/runs", ""), 200, strings.Replace(good, old, wrong, 1)) == nil {
			t.Errorf("a response with %q in place of %q passes", wrong, old)
		}
	}
	spec.Lock()
	_, err := spec.variants[0].validate(d.request("GET", "/v1/runs", ""), 200, header, []byte(`{"added_later":1,`+good[1:]))
	spec.Unlock()
	if err != nil {
		t.Errorf("the served document does not allow a new field in a response: %v", err)
	}
	const empty = `{"items":[],"next_cursor":null}`
	must(t, check(d.request("POST", "/v1/inbox/drop", `{"all":true}`), 200, empty))
	for name, err := range map[string]error{
		"an undocumented status":     check(d.request("GET", "/v1/runs", ""), 201, good),
		"a parameter out of range":   check(d.request("GET", "/v1/runs?limit=0", ""), 200, good),
		"a body that violates const": check(d.request("POST", "/v1/inbox/drop", `{"all":false}`), 200, empty),
	} {
		if err == nil {
			t.Errorf("%s passes", name)
		}
	}
}

// The client validates each exchange, so this test only has to make every operation succeed on real data.
func TestEveryOperationMatchesTheDocument(t *testing.T) {
	t.Parallel()
	s := newSample(t)
	s.addNodes(t)
	d := startDev(t, s.dir)
	d.post("/v1/fold/nodes/gone/retire", "")
	for _, path := range append(slices.Collect(maps.Keys(s.reads())), "/metrics", "/livez", "/readyz", "/openapi.json", runs+"long/inputs/one") {
		d.get(path)
	}
	contains(t, d.get(runs+"long/steps/3"), `"id":"all"`, `"live":true`, `"state":`+odd, `"data":`+odd, `"data_base64":"/w=="`, `"agent":"a@far"`, `"type":"timer"`)
	contains(t, d.get(runs+"long/steps/3?branch="+s.abandoned), `"id":"three"`, `"live":false`)
	contains(t, d.get(runs+"long/steps/0"), `"input":null`)
	contains(t, d.get(runs+"paid/steps/1"), `"result":`+odd)
	d.get(runs + "long/result?wait=1ms&until=end")
	d.open(runs + "long/activity").next()
	d.open("/v1/fold/changes/stream").next()

	const event = `{"specversion":"1.0","id":"e1","source":"/press","type":"hot","subject":"s","data":1}`
	d.do(202, "POST", runs+"new/inputs?in=1h", odd, "Idempotency-Key: k", "Authorization: Bearer "+inputToken)
	d.do(202, "POST", runs+"new/inputs", event, "Content-Type: application/cloudevents+json")
	d.do(202, "POST", runs+"new/inputs", "["+event+"]", "Content-Type: application/cloudevents-batch+json")
	d.do(202, "POST", runs+"new/inputs", "warm", "Content-Type: text/plain", "Ce-Specversion: 1.0", "Ce-Id: e2", "Ce-Source: /press", "Ce-Type: hot")
	contains(t, d.get("/v1/inbox?run=new&state=all&data=true"), `"attributes":{`)
	d.post("/v1/tenants/default/agents/a/inputs?wait=1m&type=everything", odd)

	contains(t, d.post(runs+"long/rewind", `{"to":0,"dry_run":true,"all_inputs":true}`), `"given again"`, `"destination":"lamp/set"`)
	contains(t, d.post(runs+"paid/rewind", `{"to":0,"dry_run":true}`), `"tool":"pay"`)
	d.post("/v1/reload?force=true", `{"reason":"deploy"}`)
	for _, a := range s.actions() {
		d.do(200, a.method, a.path, a.body)
	}
	for path, item := range spec.doc.Paths.Map() {
		for method, op := range item.Operations() {
			if !d.succeeded[op.OperationID] {
				t.Errorf("%s %s was never exercised", method, path)
			}
		}
	}
}
