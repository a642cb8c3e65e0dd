package agenthost

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

// loadSchema compiles a published schema, which also checks it against the 2020-12 metaschema.
func loadSchema(t testing.TB, name string) *jsonschema.Schema {
	t.Helper()
	c := jsonschema.NewCompiler()
	c.AssertFormat()
	schema, err := c.Compile("../../../docs/schemas/" + name + ".schema.json")
	testkit.Must(t, err)
	return schema
}

func validate(schema *jsonschema.Schema, b []byte) error {
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(b))
	if err != nil {
		return err
	}
	return schema.Validate(v)
}

// The request schema allows unknown fields, so this test also checks that it lists every field that the node writes.
func TestRequestSchemaDescribesTheRequest(t *testing.T) {
	t.Parallel()
	schema := loadSchema(t, "request")
	retry := step("x")
	retry.State, retry.Attempt, retry.LastError = []byte(`{"n":1}`), 2, "failed"
	for _, field := range reflect.ValueOf(retry.Input).Elem().Fields() { // includes optional fields
		if field.Kind() == reflect.String && field.IsZero() {
			field.SetString("2030-01-01T00:00:00Z")
		}
	}
	retry.Input.From = &agent.Sender{Node: "n", Agent: "a", Run: "r", ID: "ask"}
	retry.OriginalName, retry.Input.Form, retry.Input.Types = "a b", true, []byte("{}")
	retry.Input.Type, retry.Input.Data = "mqtt.message", []byte(`{"topic":"t","json":1}`)
	continued := step("x")
	continued.Input, continued.Replay = nil, agent.ReplayCheck
	cancelled := step("x")
	cancelled.Cancelled = true
	for _, s := range []agent.Step{step("x"), retry, continued, cancelled} {
		frame := appendFrame(nil, s, true)
		var request map[string]any
		testkit.Must(t, json.Unmarshal(frame, &request))
		if err := validate(schema, frame); err != nil {
			t.Errorf("%s%v", frame, err)
		}
		if _, marked := request["cancelled"]; marked != s.Cancelled {
			t.Errorf("cancelled is %t, but the request is %s", s.Cancelled, frame)
		}
		input, _ := request["input"].(map[string]any)
		for described, object := range map[*jsonschema.Schema]map[string]any{schema: request, schema.Properties["input"]: input} {
			for name := range object {
				if described.Properties[name] == nil {
					t.Errorf("the schema lacks the field %s", name)
				}
			}
		}
		if delete(request, "state"); schema.Validate(request) == nil {
			t.Error("a request without state is valid")
		}
	}
}

func TestDocumentedExamplesMatchTheSchemas(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/reference/agent-protocol.md")
	testkit.Must(t, err)
	requests, replies, _ := bytes.Cut(page, []byte("\n## The reply\n"))
	for name, text := range map[string][]byte{"request": requests, "reply": replies} {
		examples := regexp.MustCompile("(?s)```json\n(.*?)```").FindAllSubmatch(text, -1)
		if len(examples) == 0 {
			t.Errorf("no example of a %s", name)
		}
		for _, example := range examples {
			if err := validate(loadSchema(t, name), example[1]); err != nil {
				t.Errorf("%s%v", example[1], err)
			}
		}
	}
}

// replyGenerator builds replies from the field names in the schema and the values below. Most values are valid, so that
// a reply rarely has more than one fault.
type replyGenerator struct{ *rand.Rand }

var (
	durations   = []any{"90s", "1h30m", "1.5ms", "2µs", "7d", "1w 2d", " 5 m", ".5h"}
	validValues = map[string][]any{
		"next": {"wait", "continue", "done", "fail"}, "code": {"retryable", "terminal", "busy"}, "heartbeat": {true}, "retain": {true, false},
		"in": append([]any{"0"}, durations...), "expires_in": durations, "retry_after": durations, "base64": {"AP8="},
		"at":     {"2030-01-01T07:00:00Z", "2030-01-01T07:00:00.5+01:00", "2030-01-01 07:00:00+01", "2030-01-01 07:00:00 +0100", "2030-01-01 06:00 UTC"},
		"cancel": {[]any{}, []any{"x", ""}}, "cancel_calls": {[]any{}, []any{"x", ""}}, "cancel_unapproved": {[]any{}, []any{"x", ""}},
		"cancel_unstarted": {[]any{}, []any{"x", ""}}, "cancellable": {true, false}, "parallel": {true, false}, "types": {map[string]any{"py": 1}},
		"confirmed": {true, false}, "turns": {0, 1}, "input_tokens": {0, 1200, -1}, "output_tokens": {30, 1.5},
		"defer": {true, false}, "state": {1, "x", map[string]any{"a": nil}}, "data": {1, "x", []any{nil}},
	}
	oddValues = []any{nil, false, 5, "", "90 seconds", "1.2.3s", "2030-01-01", "2030-01-01 07:00:00", []any{}, []any{nil}, map[string]any{}}
	// knownFields come from the decoder, so that the test notices a field that only one side has.
	knownFields = []string{"id", "state", "events", "commands", "messages", "cancel", "next", "error", "heartbeat", "log", "type", "data", "subject",
		"agent", "run", "in", "at", "expires_in", "topic", "text", "base64", "retain", "code", "message", "retry_after",
		"calls", "tool", "args", "pause", "cancel_calls", "cancel_unapproved", "cancellable", "parallel", "types", "defer",
		"cancel_unstarted", "confirmed", "usage", "turns", "input_tokens", "output_tokens", "unknown"}
)

func (g replyGenerator) object(schema *jsonschema.Schema) map[string]any {
	object := map[string]any{}
	names := slices.Sorted(maps.Keys(schema.Properties))
	present, null := g.Float64()/2, g.Float64()
	for _, name := range names {
		switch required := name == "id" || slices.Contains(schema.Required, name); {
		case g.Float64() < present, required && g.IntN(8) > 0:
			object[name] = g.value(name, schema.Properties[name])
		case g.Float64() < null:
			object[name] = nil
		}
	}
	if g.IntN(20) == 0 {
		name := knownFields[g.IntN(len(knownFields))]
		object[name] = g.value(name, &jsonschema.Schema{})
	}
	return object
}

func (g replyGenerator) value(name string, schema *jsonschema.Schema) any {
	switch values := validValues[name]; {
	case g.IntN(20) == 0 && name != "base64": // contentEncoding is only an annotation
		return oddValues[g.IntN(len(oddValues))]
	case values != nil:
		return values[g.IntN(len(values))]
	case schema.Ref != nil:
		return g.object(schema.Ref)
	case schema.Items2020 != nil:
		items := []any{}
		for range g.IntN(3) {
			items = append(items, g.object(schema.Items2020.Ref))
		}
		return items
	}
	return "text"
}

// hasRequiredFields reports whether effects have the types, topics and tools that the executor, not the decoder, requires.
func hasRequiredFields(e agent.Effects) bool {
	return !slices.ContainsFunc(e.Events, func(e agent.Event) bool { return e.Type == "" }) &&
		!slices.ContainsFunc(e.Commands, func(c agent.Command) bool { return c.Type == "" }) &&
		!slices.ContainsFunc(e.Calls, func(c agent.Call) bool { return c.Tool == "" }) &&
		!slices.ContainsFunc(e.Messages, func(m agent.Message) bool { return m.Topic == "" })
}

func TestReplySchemaAgreesWithTheDecoder(t *testing.T) {
	t.Parallel()
	schema := loadSchema(t, "reply")
	g := replyGenerator{rand.New(rand.NewPCG(1, 2))}
	seen := map[string]int{}
	for range 45_000 {
		b, err := json.Marshal(g.object(schema))
		testkit.Must(t, err)
		r, err := agent.DecodeReply(b)
		accepted := err == nil && hasRequiredFields(r.Effects)
		if schemaErr := validate(schema, b); accepted != (schemaErr == nil) {
			t.Fatalf("%s\ndecoder: %v\nschema: %v", b, err, schemaErr)
		}
		for form, is := range map[string]bool{"invalid": !accepted, "log": r.Log != nil, "heartbeat": r.Heartbeat, "error": r.Error != nil,
			"events": r.Effects.Events != nil, "commands": r.Effects.Commands != nil, "messages": r.Effects.Messages != nil, "calls": r.Effects.Calls != nil} {
			if is {
				seen[form]++
			}
		}
	}
	if len(seen) != 8 || slices.Min(slices.Collect(maps.Values(seen))) < 20 {
		t.Errorf("the generator misses a form of reply: %v", seen)
	}
}
