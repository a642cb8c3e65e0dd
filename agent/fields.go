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
	"unicode/utf16"
	"unicode/utf8"
)

// maxItems limits the length of a list during decoding, because 32 MiB of "{}," would become gigabytes of Go values. The
// executor enforces the real limits of a step, which are much lower.
const maxItems = 10_000

// A field decodes the value at path into its target variable. raw is valid JSON without surrounding white space.
type field func(path string, raw json.RawMessage) error

type fields map[string]field

func rawJSON(to *json.RawMessage) field {
	return func(_ string, raw json.RawMessage) error { *to = raw; return nil }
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

func list[T any](to *[]T, one func(path string, raw json.RawMessage) (T, error)) field {
	return func(path string, raw json.RawMessage) error {
		if raw[0] != '[' {
			return wrongType(path, "an array", raw)
		}
		for part := range elements(raw) {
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
	if !json.Valid(b) {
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
	for part := range elements(raw) {
		end := endOfString(part, 0) + 1
		key, kerr := unquote(part[:end])
		if kerr != nil {
			return nil, kerr // unreachable, because part is valid JSON
		}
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
			colon := end + bytes.IndexByte(part[end:], ':')
			value := bytes.TrimSpace(part[colon+1:])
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

// elements yields the elements of an array or the members of an object, without surrounding white space. raw must be valid
// JSON.
func elements(raw json.RawMessage) iter.Seq[json.RawMessage] {
	return func(yield func(json.RawMessage) bool) {
		start, depth := 1, 0
		for i := 1; i < len(raw); i++ {
			switch c := raw[i]; {
			case c == '"':
				i = endOfString(raw, i)
			case c == '{' || c == '[':
				depth++
			case depth > 0 && (c == '}' || c == ']'):
				depth--
			case depth == 0 && (c == ',' || c == '}' || c == ']'):
				part := bytes.TrimSpace(raw[start:i])
				if len(part) > 0 && !yield(part) {
					return
				}
				start = i + 1
			}
		}
	}
}

// endOfString returns the index of the closing quote of the string that opens at index i.
func endOfString(raw json.RawMessage, i int) int {
	for {
		i += 1 + bytes.IndexByte(raw[i+1:], '"')
		if backslashes := i - len(bytes.TrimRight(raw[:i], `\`)); backslashes%2 == 0 {
			return i
		}
	}
}

// unquote decodes a valid JSON string. It has a fast path, because most strings contain no escapes.
func unquote(raw []byte) (s string, err error) {
	if bytes.IndexByte(raw, '\\') < 0 {
		return string(raw[1 : len(raw)-1]), nil
	}
	err = json.Unmarshal(raw, &s)
	return s, err
}

// decodeString decodes a JSON string. It rejects lone surrogates, which UTF-8 cannot represent and which encoding/json
// would silently replace.
func decodeString(path string, raw json.RawMessage) (s string, err error) {
	if raw[0] != '"' {
		return "", wrongType(path, "a string", raw)
	}
	for i := 0; i < len(raw); i++ {
		if raw[i] != '\\' {
			continue
		}
		if i++; raw[i] != 'u' {
			continue
		}
		r := hex4(raw[i+1:])
		if i += 4; !utf16.IsSurrogate(r) {
			continue
		}
		rest := raw[i+1:]
		if !bytes.HasPrefix(rest, []byte(`\u`)) || utf16.DecodeRune(r, hex4(rest[2:])) == unicode.ReplacementChar {
			return "", fmt.Errorf("%s: lone surrogate \\u%04x", path, r)
		}
		i += 6
	}
	if s, err = unquote(raw); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

func hex4(b []byte) rune {
	n, _ := strconv.ParseUint(string(b[:4]), 16, 32) // four hex digits, because raw is valid JSON
	return rune(n)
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
