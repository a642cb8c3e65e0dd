package adminapi_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/gorillamux"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"postrider/internal/test/testkit"
)

// spec is the served OpenAPI document, which the first client loads.
var spec struct {
	sync.Mutex // also guards validation, which is not documented as safe for concurrent use
	doc        *openapi3.T
	variants   []variant // the document as it is served, and with undocumented fields forbidden
}

// variant validates exchanges against one variant of the document.
type variant struct {
	router routers.Router

	// openapi3 compiles a schema for every value that it validates, which takes far longer than a request. So response bodies
	// and events are validated with this compiler, which keeps its results.
	schemas *jsonschema.Compiler
}

const documentURL = "file:///openapi.json"

var escapePointer = strings.NewReplacer("~", "~0", "/", "~1", "{", "%7B", "}", "%7D").Replace

// validateJSON checks text against the schema at a reference such as "#/components/schemas/Problem".
func (v variant) validateJSON(reference string, text []byte) error {
	schema, err := v.schemas.Compile(documentURL + reference)
	if err != nil {
		return err
	}
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return err
	}
	return schema.Validate(value)
}

// client checks every response against the OpenAPI document, and also every request that succeeds.
type client struct {
	t         *testing.T
	addr      string
	http      *http.Client
	succeeded map[string]bool // by operation ID
}

func newClient(t *testing.T, addr string) *client {
	t.Helper()
	c := &client{t, addr, &http.Client{Transport: &http.Transport{}, Timeout: testkit.Timeout}, map[string]bool{}}
	t.Cleanup(c.http.CloseIdleConnections)
	spec.Lock()
	defer spec.Unlock()
	if spec.variants == nil {
		_, body, err := testkit.Fetch(t.Context(), "http://"+addr+"/openapi.json")
		must(t, err)
		var tree any
		must(t, json.Unmarshal(body, &tree))
		forbidOtherFields(tree)
		strict, err := json.Marshal(tree)
		must(t, err)
		for _, text := range [][]byte{body, strict} {
			spec.doc, err = openapi3.NewLoader().LoadFromData(text)
			must(t, err)
			must(t, spec.doc.Validate(t.Context()))
			router, err := gorillamux.NewRouter(spec.doc)
			must(t, err)
			document, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
			must(t, err)
			schemas := jsonschema.NewCompiler()
			schemas.DefaultDraft(jsonschema.Draft2020)
			must(t, schemas.AddResource(documentURL, document))
			spec.variants = append(spec.variants, variant{router, schemas})
		}
		for _, kind := range []string{"application/cloudevents+json", "application/cloudevents-batch+json"} {
			openapi3filter.RegisterBodyDecoder(kind, openapi3filter.JSONBodyDecoder)
		}
	}
	return c
}

func forbidOtherFields(value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			forbidOtherFields(item)
		}
	case map[string]any:
		for _, member := range v {
			forbidOtherFields(member)
		}
		if v["properties"] != nil && v["additionalProperties"] == nil {
			v["additionalProperties"] = false
		}
	}
}

// request returns a request with the admin token. Each header is "Name: value", and replaces a default.
func (c *client) request(method, path, body string, headers ...string) *http.Request {
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.addr+path, strings.NewReader(body))
	must(c.t, err)
	r.Header.Set("Authorization", "Bearer "+adminToken)
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	return r
}

// validate checks an exchange against the document, and returns its operation.
func validate(r *http.Request, status int, header http.Header, body []byte) (op *openapi3.Operation, err error) {
	spec.Lock()
	defer spec.Unlock()
	for i := 0; i < len(spec.variants) && err == nil; i++ {
		op, err = spec.variants[i].validate(r, status, header, body)
	}
	return op, err
}

func (v variant) validate(r *http.Request, status int, header http.Header, body []byte) (*openapi3.Operation, error) {
	route, params, err := v.router.FindRoute(r)
	if err != nil {
		return nil, err
	}
	o := &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, IncludeResponseStatus: true, SkipSettingDefaults: true,
		ExcludeResponseBody: header.Get("Content-Type") == "text/event-stream"} // stream.next checks each event
	in := &openapi3filter.RequestValidationInput{Request: r, PathParams: params, Route: route, Options: o}
	if status < 300 {
		if err := openapi3filter.ValidateRequest(context.Background(), in); err != nil {
			return nil, err
		}
	}
	if response, kind := route.Operation.Responses.Status(status), header.Get("Content-Type"); response != nil && strings.HasSuffix(kind, "json") &&
		response.Value.Content[kind] != nil {
		at := cmp.Or(response.Ref, fmt.Sprintf("#/paths/%s/%s/responses/%d", escapePointer(route.Path), strings.ToLower(route.Method), status))
		if err := v.validateJSON(at+"/content/"+escapePointer(kind)+"/schema", body); err != nil {
			return nil, err
		}
		o.ExcludeResponseBody = true
	}
	return route.Operation, openapi3filter.ValidateResponse(context.Background(),
		&openapi3filter.ResponseValidationInput{RequestValidationInput: in, Status: status, Header: header, Body: io.NopCloser(bytes.NewReader(body)), Options: o})
}

// exchange sends a request without any checks.
func (c *client) exchange(r *http.Request) (*http.Response, []byte) {
	c.t.Helper()
	resp, err := c.http.Do(r)
	must(c.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(c.t, err)
	return resp, body
}

// do sends a request, expects a status, and returns the body without its final newline.
func (c *client) do(status int, method, path, body string, headers ...string) []byte {
	c.t.Helper()
	resp, got := c.exchange(c.request(method, path, body, headers...))
	if resp.StatusCode != status {
		c.t.Fatalf("%s %s %.200s: status %d, want %d: %.500s", method, path, body, resp.StatusCode, status, got)
	}
	op, err := validate(c.request(method, path, body, headers...), status, resp.Header, got)
	if err != nil {
		c.t.Fatalf("%s %s differs from the document: %.2000v", method, path, err)
	}
	if status < 300 {
		c.succeeded[op.OperationID] = true
	}
	return bytes.TrimSuffix(got, []byte("\n"))
}

func (c *client) get(path string) []byte {
	c.t.Helper()
	return c.do(http.StatusOK, "GET", path, "")
}

func (c *client) post(path, body string) []byte {
	c.t.Helper()
	return c.do(http.StatusOK, "POST", path, body)
}

func withParameter(path, name, value string) string {
	if strings.Contains(path, "?") {
		return path + "&" + name + "=" + url.QueryEscape(value)
	}
	return path + "?" + name + "=" + url.QueryEscape(value)
}

// all follows a list's cursors to its end.
func (c *client) all(path string) (list []json.RawMessage) {
	c.t.Helper()
	for cursor, pages := "", 0; pages < 1000; pages++ {
		page := c.get(withParameter(path, "cursor", cursor))
		list = append(list, items(c.t, page)...)
		if cursor = field[string](c.t, page, "next_cursor"); cursor == "" {
			return list
		}
	}
	c.t.Fatalf("%s does not end", path)
	return nil
}

func field[T any](t *testing.T, object []byte, name string) (value T) {
	t.Helper()
	var fields map[string]json.RawMessage
	must(t, json.Unmarshal(object, &fields))
	if err := json.Unmarshal(fields[name], &value); err != nil {
		t.Fatalf("field %s of %.500s: %v", name, object, err)
	}
	return value
}

func items(t *testing.T, page []byte) []json.RawMessage {
	t.Helper()
	return field[[]json.RawMessage](t, page, "items")
}

// lines joins items as -o jsonl does.
func lines(list []json.RawMessage) (text string) {
	for _, item := range list {
		text += string(item) + "\n"
	}
	return text
}

func contains(t *testing.T, body []byte, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !bytes.Contains(body, []byte(part)) {
			t.Errorf("%.1000s\ndoes not contain %s", body, part)
		}
	}
}
