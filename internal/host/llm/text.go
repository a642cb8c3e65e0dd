package llm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"postrider/internal/record"
)

// maxDepth limits the nesting of JSON from a model or a tool server. Parsers refuse deep nesting at various limits.
const maxDepth = 48

// clean replaces invalid UTF-8 and NUL, which servers reject or take for the end of the text.
func clean(s string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD")
}

// encodedSize returns an upper bound on the bytes that r takes in a JSON string.
func encodedSize(r rune) int {
	switch {
	case r == '"', r == '\\', r == '\n', r == '\r', r == '\t':
		return 2
	case r < ' ', r == '\u2028', r == '\u2029':
		return 6
	}
	return utf8.RuneLen(r)
}

// textSize returns an upper bound on the bytes that s takes in a JSON string.
func textSize(s string) (n int) {
	for _, r := range s {
		n += encodedSize(r)
	}
	return n
}

const truncationMark = " [truncated]"

// truncate cleans s and shortens it to a textSize of at most limit. A shortened text ends with truncationMark.
func truncate(s string, limit int) string {
	if s = clean(s); textSize(s) <= limit {
		return s
	}
	n := len(truncationMark)
	for i, r := range s {
		if n += encodedSize(r); n > limit {
			return s[:i] + truncationMark
		}
	}
	return s
}

// oneLine makes foreign text fit for an error message or the reason of a pause.
func oneLine(s string, limit int) string {
	printable := strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, s[:min(len(s), 8*limit)])
	return truncate(strings.Join(strings.Fields(printable), " "), limit)
}

// isName reports whether the executor accepts s as the name of a tool.
func isName(s string) bool { return s != "" && len(s) <= 255 && record.CheckText(s) == nil }

// encode returns v as compact JSON. v must consist of types that always encode.
func encode(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(fmt.Sprintf("encode %T: %v", v, err))
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// decode parses one JSON value and keeps its numbers as they are written. Invalid UTF-8 and lone surrogates become U+FFFD.
func decode(b []byte) (v any, ok bool) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	ok = json.Valid(b) && d.Decode(&v) == nil
	return v, ok
}

// object is a decoded JSON object. Its accessors return zero values for missing members and for those of another type.
type object map[string]any

func asObject(v any) object {
	m, _ := v.(map[string]any)
	return m
}

func (o object) object(key string) object { return asObject(o[key]) }

func (o object) text(key string) string {
	s, _ := o[key].(string)
	return s
}

func (o object) hasAny(keys ...string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return o[key] != nil })
}

// list returns an array member. It treats a single object as an array of one.
func (o object) list(key string) []any {
	if len(o.object(key)) > 0 {
		return []any{o[key]}
	}
	l, _ := o[key].([]any)
	return l
}

// portable returns a copy of a decoded value that every JSON parser accepts. Its strings are cleaned. Values that are nested
// too deeply and numbers out of range become null.
func portable(v any, depth int) any {
	if depth > maxDepth {
		return nil
	}

	switch v := v.(type) {
	case string:
		return clean(v)
	case json.Number:
		if _, err := v.Float64(); err != nil {
			return nil
		}
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = portable(item, depth+1)
		}
		return list
	case map[string]any:
		members := make(map[string]any, len(v))
		for key, item := range v {
			members[clean(key)] = portable(item, depth+1)
		}
		return members
	}
	return v
}
