package tool

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"unicode/utf8"
)

// The fields that any server may set in the _meta of a result.
const (
	metaJSON      = "postrider/json"      // the text is the result's JSON
	metaUncertain = "postrider/uncertain" // the error leaves the outcome unknown
	metaFinal     = "postrider/final"     // the error holds for all attempts of the call
	metaExhausted = "postrider/exhausted" // the process has run out of memory or file descriptors
)

// inputRequired is the type of a result that asks for the call again, with more parameters.
const inputRequired = "input_required"

var errNeedsInput = errors.New("the tool did not finish: it asks for input, but elicitation, sampling and roots are not supported")

// continuation reports whether a result asks for the call again. state is set if it asks for nothing but that state.
func continuation(raw json.RawMessage) (state string, unfinished bool) {
	var r struct {
		ResultType string                     `json:"resultType"`
		State      string                     `json:"requestState"`
		Requests   map[string]json.RawMessage `json:"inputRequests"`
	}
	if !bytes.Contains(raw, []byte(inputRequired)) || json.Unmarshal(raw, &r) != nil || r.ResultType != inputRequired {
		return "", false
	}
	if len(r.Requests) > 0 {
		return "", true
	}
	return r.State, true
}

// reportedError is a result with isError.
type reportedError struct {
	text, exact string
	final       bool
}

func (e *reportedError) Error() string { return e.text }

// keepEnds shortens a summary with a traceback. It keeps both ends, because languages differ in where the cause is.
func keepEnds(text string) string {
	const half = 2 * maxExcerpt
	if len(text) > 2*half {
		text = text[:half] + "\n…\n" + text[len(text)-half:]
	}
	return strings.ToValidUTF8(text, "\ufffd")
}

// objectArgs returns the arguments of an MCP call, which must be an object.
func objectArgs(args json.RawMessage) (json.RawMessage, error) {
	switch args = bytes.TrimSpace(args); {
	case len(args) == 0, string(args) == "null":
		return json.RawMessage("{}"), nil
	case args[0] != '{' || !json.Valid(args):
		return nil, failedf("the arguments of an MCP tool must be a JSON object")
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
		Meta       any             `json:"_meta"`
	}
	if !bytes.HasPrefix(raw, []byte("{")) || json.Unmarshal(raw, &r) != nil {
		return nil, unusablef("its reply is not an MCP result\n%s", excerpt(string(raw), maxExcerpt))
	}

	var texts []string
	for _, block := range r.Content {
		if block.Type == "text" && block.Text != nil {
			texts = append(texts, *block.Text)
		}
	}
	text, onlyText := strings.Join(texts, "\n"), len(texts) == len(r.Content)
	structured := len(r.Structured) > 0 && string(r.Structured) != "null"
	meta, _ := r.Meta.(map[string]any)

	result := raw
	switch {
	case r.IsError && meta[metaUncertain] == true:
		return nil, uncertainf("%s", keepEnds(cmp.Or(strings.TrimSpace(text), "the tool reported an unknown outcome")))
	case r.IsError:
		message := cmp.Or(strings.TrimSpace(text), string(r.Structured), "the tool failed without a message")
		return nil, &reportedError{text: excerpt(message, 4*maxExcerpt), exact: cmp.Or(text, message), final: meta[metaFinal] == true}
	case r.ResultType == inputRequired:
		return nil, errNeedsInput
	case r.ResultType != "" && r.ResultType != "complete": // such as a task
		return nil, uncertainf("the tool may still be running: results of type %q are not supported", excerpt(r.ResultType, 64))
	case !utf8.Valid(raw):
		return nil, errNotUTF8
	case meta[metaJSON] == true && (!onlyText || !json.Valid([]byte(text))):
		return nil, unusablef("its result is not the JSON text that %s announces", metaJSON)
	case meta[metaJSON] == true:
		result = json.RawMessage(text)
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

// structuredContent returns that field of the result of tools/call, or nil if there is none.
func structuredContent(raw json.RawMessage) json.RawMessage {
	var r struct {
		Structured json.RawMessage `json:"structuredContent"`
	}
	if !bytes.Contains(raw, []byte("structuredContent")) || json.Unmarshal(raw, &r) != nil || string(r.Structured) == "null" {
		return nil
	}
	return r.Structured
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
