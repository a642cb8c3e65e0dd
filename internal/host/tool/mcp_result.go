package tool

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

// objectArgs returns the arguments of an MCP call, which must be an object.
func objectArgs(args json.RawMessage) (json.RawMessage, error) {
	switch args = bytes.TrimSpace(args); {
	case len(args) == 0, string(args) == "null":
		return json.RawMessage("{}"), nil
	case args[0] != '{' || !json.Valid(args):
		return nil, errors.New("the arguments of an MCP tool must be a JSON object")
	}
	return args, nil
}

// callResult converts the result of tools/call to the simplest form that keeps all its content: a string, the structured
// content, or else the server's whole result.
func callResult(raw json.RawMessage, maxResult int) (json.RawMessage, error) {
	var r struct {
		Content []struct {
			Type string  `json:"type"`
			Text *string `json:"text"`
		} `json:"content"`
		Structured json.RawMessage `json:"structuredContent"`
		IsError    bool            `json:"isError"`
		ResultType string          `json:"resultType"`
	}
	if !bytes.HasPrefix(raw, []byte("{")) || json.Unmarshal(raw, &r) != nil {
		return nil, fmt.Errorf("the tool ran, but its reply is not an MCP result: %s", excerpt(string(raw), maxExcerpt))
	}
	var texts []string
	for _, block := range r.Content {
		if block.Type == "text" && block.Text != nil {
			texts = append(texts, *block.Text)
		}
	}
	text, onlyText := strings.Join(texts, "\n"), len(texts) == len(r.Content)
	structured := len(r.Structured) > 0 && string(r.Structured) != "null"
	result := raw
	switch {
	case r.IsError:
		return nil, errors.New(excerpt(cmp.Or(strings.TrimSpace(text), string(r.Structured), "the tool failed without a message"), 4*maxExcerpt))
	case r.ResultType != "" && r.ResultType != "complete":
		return nil, fmt.Errorf("the tool did not finish: results of type %q are not supported", excerpt(r.ResultType, 64))
	case !utf8.Valid(raw):
		return nil, errNotUTF8
	case structured && onlyText && (text == "" || repeats(text, r.Structured)):
		result = r.Structured
	case structured || !onlyText || r.Content == nil:
	case len(texts) == 0:
		result = json.RawMessage("null")
	default:
		result = jsonString(text)
	}
	if len(result) > maxResult {
		return nil, tooLarge(maxResult)
	}
	return result, nil
}

// repeats reports whether text has nothing that structured lacks. Servers repeat their structured content as JSON text, or wrap
// their text in an object with one field.
func repeats(text string, structured json.RawMessage) bool {
	want := decodeExactly(structured)
	candidates := []any{want}
	if object, ok := want.(map[string]any); ok && len(object) == 1 {
		for _, field := range object {
			candidates = append(candidates, field)
		}
	}
	parsed := decodeExactly([]byte(text))
	for _, candidate := range candidates {
		if candidate == text || parsed != nil && reflect.DeepEqual(candidate, parsed) {
			return true
		}
	}
	return false
}

// decodeExactly decodes JSON without rounding numbers. It returns nil if data is not JSON.
func decodeExactly(data []byte) (v any) {
	if json.Valid(data) {
		dec := json.NewDecoder(bytes.NewReader(data))
		dec.UseNumber()
		_ = dec.Decode(&v)
	}
	return v
}
