package llm

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"
	"go.yaml.in/yaml/v3"
)

// output describes the structured answers of an agent.
type output struct {
	// schema keeps the file's order, because servers make the model write the properties in that order.
	schema json.RawMessage

	validator *jsonschema.Resolved
	strict    bool // the schema qualifies for strict mode
}

func (f *File) setOutput(n *yaml.Node) error {
	schema, err := jsonObject(n)
	if err != nil {
		return fmt.Errorf("%w with a JSON Schema, such as {type: object, properties: {stop: {type: boolean}}}", err)
	}
	if schema["json_schema"] != nil || schema["schema"] != nil {
		return errors.New("give the schema itself, without the wrapper that response_format has")
	}
	if err := completeObjects(schema); err != nil {
		return err
	}

	f.output = &output{schema: appendInOrder(nil, map[string]any(schema), n), strict: isClosed(schema)}
	if len(f.output.schema) > maxSchema {
		return fmt.Errorf("the schema has %d bytes; at most %d are allowed", len(f.output.schema), maxSchema)
	}

	x := expander{root: schema}
	f.output.validator, err = compileSchema(asObject(x.expand(map[string]any(schema), []string{"#"})))
	if err = cmp.Or(x.err, err); err != nil {
		return fmt.Errorf("the schema cannot be used: %w", err)
	}
	if err := checkKeywords(f.output.validator.Schema()); err != nil {
		return err
	}
	if isUntyped(schema) {
		return errors.New("the schema has no type, so any answer would match; put the fields under properties")
	}
	return nil
}

var combiningKeywords = []string{"$ref", "allOf", "anyOf", "oneOf", "if"}

func isUntyped(schema object) bool {
	return !schema.hasAny("type", "enum", "const") && !schema.hasAny(combiningKeywords...)
}

// isClosed reports whether every object that a schema or its definitions allow has exactly the listed properties.
func isClosed(schema object) bool {
	allows := func(name any) bool { return schema["type"] == name || slices.Contains(schema.list("type"), name) }
	switch {
	case isUntyped(schema), schema.hasAny("patternProperties"),
		allows("array") && len(schema.object("items")) == 0,
		(allows("object") || schema.hasAny("properties")) && schema["additionalProperties"] != false:
		return false
	}
	for name := range schema.object("properties") {
		if !slices.Contains(schema.list("required"), any(name)) {
			return false
		}
	}

	var children []any
	for _, key := range subschemaKeywords {
		children = append(children, schema.list(key)...)
	}
	for _, key := range append([]string{"$defs", "definitions"}, schemaMapKeywords...) {
		children = slices.AppendSeq(children, maps.Values(schema.object(key)))
	}
	return !slices.ContainsFunc(children, func(child any) bool { return !isClosed(asObject(child)) })
}

// completeObjects adds the type object where a schema, its properties or its items imply it. Without it, any string or number
// would match.
func completeObjects(schema object) error {
	if schema["type"] == nil && schema.hasAny("properties", "required") {
		schema["type"] = "object"
	}

	properties := schema.object("properties")
	listsAll := len(properties) > 0 && !schema.hasAny(combiningKeywords...) && !schema.hasAny("patternProperties")
	for _, item := range schema.list("required") {
		if name, _ := item.(string); listsAll && properties[name] == nil {
			return fmt.Errorf("required lists %.40q, which has no schema under properties", fmt.Sprint(item))
		}
	}

	for _, child := range slices.AppendSeq(slices.Clone(schema.list("items")), maps.Values(properties)) {
		if err := completeObjects(asObject(child)); err != nil {
			return err
		}
	}
	return nil
}

// checkKeywords finds the mistakes that the validator would ignore.
func checkKeywords(s *jsonschema.Schema) error {
	if s.Extra["nullable"] != nil {
		return errors.New(`nullable is not a keyword of JSON Schema; add "null" to the type, as in [string, "null"]`)
	}
	for _, key := range slices.Sorted(maps.Keys(s.Extra)) {
		if !strings.HasPrefix(key, "x-") && key != "discriminator" && key != "example" { // annotations of OpenAPI
			return fmt.Errorf("%.40q is not a keyword of JSON Schema; check its spelling, or put it under properties", key)
		}
	}
	if slices.Contains(s.Types, "") {
		return errors.New(`write the type "null" in quotes`)
	}

	for _, child := range subschemas(s) {
		if err := checkKeywords(child); err != nil {
			return err
		}
	}
	return nil
}

// appendInOrder encodes v with its keys in the order of n, from which it was decoded. Other keys follow.
func appendInOrder(b []byte, v any, n *yaml.Node) []byte {
	n = resolve(n)
	switch v := v.(type) {
	case []any:
		if len(v) != len(n.Content) {
			break // an alias as a key has led to the wrong node
		}
		items := make([]json.RawMessage, len(v))
		for i, item := range v {
			items[i] = appendInOrder(nil, item, n.Content[i])
		}
		return append(b, encode(items)...)

	case map[string]any:
		var members []string
		rest := maps.Clone(v)
		for pair := range slices.Chunk(n.Content, 2) {
			key := pair[0].Value
			if value, ok := rest[key]; ok && len(pair) == 2 {
				members = append(members, string(appendInOrder(append(encode(key), ':'), value, pair[1])))
				delete(rest, key)
			}
		}
		if others := encode(rest); len(rest) > 0 {
			members = append(members, string(others[1:len(others)-1]))
		}
		return append(b, "{"+strings.Join(members, ",")+"}"...)
	}
	return append(b, encode(v)...)
}

// instruction ends the system prompt. Local servers enforce response_format without showing it to the model.
func (o *output) instruction() string {
	return "Give your final answer as JSON that matches this JSON Schema, with no other text:\n" + string(o.schema)
}

func (o *output) isStrict(d dialect) bool { return o.strict && !d.has(noStrict) }

func (o *output) responseFormat(d dialect) object {
	format := object{"name": "answer", "schema": o.schema}
	if o.isStrict(d) {
		format["strict"] = true
	}
	return object{"type": "json_schema", "json_schema": format}
}

var codeFence = regexp.MustCompile("(?is)^```(?:json)?\\s*(.*?)\\s*```$")

// parse returns the JSON of an answer, which may be in a code fence. It does not look for JSON in other text, where it could
// be an example or a rejected alternative.
func (o *output) parse(answer string) (json.RawMessage, error) {
	answer = codeFence.ReplaceAllString(answer, "$1")

	var data json.RawMessage
	if err := json.Unmarshal([]byte(answer), &data); err != nil {
		return nil, fmt.Errorf("it is not valid JSON: %w", err)
	}
	if err := checkValue(json.NewDecoder(strings.NewReader(answer)), 0); err != nil {
		return nil, err
	}
	return data, validate(o.validator, answer)
}
