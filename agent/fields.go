package agent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"postrider/internal/rawjson"
)

// maxItems limits the length of a list during decoding, because 32 MiB of "{}," would become gigabytes of Go values.
// The executor enforces the real limits of a step, which are much lower.
const maxItems = 10_000

// A field decodes the value at path into its target variable. raw is valid JSON without surrounding white space.
type field func(path string, raw json.RawMessage) error

type fields map[string]field

func rawJSON(to *json.RawMessage) field {
	return func(_ string, raw json.RawMessage) error { *to = raw; return nil }
}

func rawObject(to *json.RawMessage) field {
	return func(path string, raw json.RawMessage) error {
		if raw[0] != '{' {
			return wrongType(path, "an object", raw)
		}
		*to = raw
		return nil
	}
}

func text(to *string) field {
	return func(path string, raw json.RawMessage) (err error) {
		*to, err = decodeString(path, raw)
		return err
	}
}

func boolean(to *bool) field {
	return func(path string, raw json.RawMessage) error {
		if c := raw[0]; c != 't' && c != 'f' {
			return wrongType(path, "true or false", raw)
		}
		*to = raw[0] == 't'
		return nil
	}
}

func count(to *int64) field {
	return func(path string, raw json.RawMessage) (err error) {
		if *to, err = strconv.ParseInt(string(raw), 10, 64); err != nil || *to < 0 {
			return fmt.Errorf("%s: want an integer of at least 0, not %s", path, quote(string(raw)))
		}
		return nil
	}
}

func list[T any](to *[]T, one func(path string, raw json.RawMessage) (T, error)) field {
	return func(path string, raw json.RawMessage) error {
		if raw[0] != '[' {
			return wrongType(path, "an array", raw)
		}

		for _, part := range elements(raw) {
			if len(*to) == maxItems {
				return fmt.Errorf("%s: more than %d items", path, maxItems)
			}
			v, err := one(fmt.Sprintf("%s[%d]", path, len(*to)), part)
			if err != nil {
				return err
			}
			*to = append(*to, v)
		}
		return nil
	}
}

// document decodes b, which must be exactly one JSON object.
func document(b []byte, f fields) (seen map[string]bool, err error) {
	if !utf8.Valid(b) {
		return nil, errors.New("not UTF-8")
	}
	if !rawjson.Valid(b) {
		return nil, fmt.Errorf("not JSON: %w", json.Unmarshal(b, new(json.RawMessage)))
	}
	return object("", bytes.TrimSpace(b), f)
}

// object decodes the members of an object and returns the first error. It continues after an error, so that DecodeReply
// still finds the ID. seen holds the members that are present, which excludes those for which null means absent.
func object(path string, raw json.RawMessage, f fields) (seen map[string]bool, err error) {
	if raw[0] != '{' {
		return nil, wrongType(path, "an object", raw)
	}

	seen = make(map[string]bool) // false for a null that means absent, until all duplicates have been found
	for name, value := range elements(raw) {
		key := memberName(name)
		at := join(path, key)
		set, known := f[key]
		_, duplicate := seen[key]

		var fault error
		switch {
		case !known:
			fault = fmt.Errorf("%s: unknown field", at)
		case duplicate:
			fault = fmt.Errorf("%s: duplicate field", at)
		default:
			if seen[key] = !isNull(value) || key == "state" || key == "data"; seen[key] {
				fault = set(at, value)
			}
		}
		if err == nil {
			err = fault
		}
	}

	maps.DeleteFunc(seen, func(_ string, present bool) bool { return !present })
	return seen, err
}

func isNull(raw json.RawMessage) bool { return string(raw) == "null" }

// elements yields the quoted name and the value of each member of an object, or nil and each element of an array. raw
// must be valid JSON without surrounding white space, so scanning it cannot fail.
func elements(raw json.RawMessage) iter.Seq2[[]byte, json.RawMessage] {
	return func(yield func([]byte, json.RawMessage) bool) {
		i := rawjson.SkipSpace(raw, 1)
		next := func() []byte {
			start := i
			end, _ := rawjson.SkipValue(raw, start)
			i = rawjson.SkipSpace(raw, rawjson.SkipSpace(raw, end)+1) // skips the colon, comma or closing bracket
			return raw[start:end]
		}

		for i < len(raw)-1 {
			var name []byte
			if raw[0] == '{' {
				name = next()
			}
			if !yield(name, next()) {
				return
			}
		}
	}
}

// memberName decodes a valid JSON string. A lone surrogate becomes U+FFFD, so that it is reported as an unknown field.
func memberName(raw []byte) string {
	if text, _, err := rawjson.StringAt(raw, 0); err == nil {
		return string(text)
	}

	var name string
	_ = json.Unmarshal(raw, &name)
	return name
}

// decodeString decodes a JSON string. It rejects lone surrogates, which UTF-8 cannot represent and which encoding/json
// would silently replace.
func decodeString(path string, raw json.RawMessage) (s string, err error) {
	if raw[0] != '"' {
		return "", wrongType(path, "a string", raw)
	}

	text, _, err := rawjson.StringAt(raw, 0)
	if code, ok := errors.AsType[rawjson.SurrogateError](err); ok {
		return "", fmt.Errorf("%s: lone surrogate \\u%04x", path, rune(code))
	}
	return string(text), err
}

func wrongType(path, want string, raw json.RawMessage) error {
	got := "a number"
	switch raw[0] {
	case '{':
		got = "an object"
	case '[':
		got = "an array"
	case '"':
		got = "a string"
	case 't', 'f':
		got = string(raw)
	case 'n':
		got = "null"
	}

	if path == "" {
		return fmt.Errorf("want %s, not %s", want, got)
	}
	return fmt.Errorf("%s: want %s, not %s", path, want, got)
}

func join(path, key string) string {
	needsQuotes := func(r rune) bool { return r == '.' || r == '[' || r == '"' || !unicode.IsPrint(r) }
	if key == "" || len(key) > maxQuote || strings.ContainsFunc(key, needsQuotes) {
		key = quote(key)
	}
	if path == "" {
		return key
	}
	return path + "." + key
}

const maxQuote = 64

// quote truncates and quotes an agent's text for an error message.
func quote(s string) string {
	if len(s) > maxQuote {
		return strconv.Quote(s[:maxQuote]) + "…"
	}
	return strconv.Quote(s)
}
