package series

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"postrider/internal/rawjson"
)

const (
	// maxDepth limits the nesting of a field, because each level scans its content again.
	maxDepth = 8

	// maxNumberBytes limits the text of a number.
	maxNumberBytes = 64

	// maxKeyBytes limits the keys that Fields lists.
	maxKeyBytes = 200

	// listedElements is how many elements of each array Fields lists.
	listedElements = 16

	// MaxFields is the number of fields at which a Fields stops growing.
	MaxFields = 200
)

// Field is the path to a value in a JSON document. The empty path is the whole document.
type Field []selector

// selector is an array index, or an object's key if the index is negative.
type selector struct {
	key   string
	index int
}

// String returns the form that ParseField reads, such as rooms[0].temperature or sensors["a.b"].
func (f Field) String() string {
	var b strings.Builder
	for i, s := range f {
		switch {
		case s.index >= 0:
			fmt.Fprintf(&b, "[%d]", s.index)
		case s.key == "" || strings.ContainsFunc(s.key, needsQuotes):
			fmt.Fprintf(&b, "[%q]", s.key)
		case i > 0:
			b.WriteString("." + s.key)
		default:
			b.WriteString(s.key)
		}
	}
	return b.String()
}

func needsQuotes(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' && r != '-'
}

// ParseField reads the result of Field.String.
func ParseField(path string) (Field, error) {
	f := Field{}
	for rest := path; rest != ""; {
		s, after, ok := cutSelector(rest)
		if !ok {
			return nil, fmt.Errorf(`%.60q is not a path such as rooms[0].temperature or sensors["a.b"]`, path)
		}
		if len(f) == maxDepth {
			return nil, fmt.Errorf("%.60q has more than %d levels", path, maxDepth)
		}
		f, rest = append(f, s), after
	}
	return f, nil
}

func cutSelector(path string) (s selector, rest string, ok bool) {
	inner, bracket := strings.CutPrefix(path, "[")
	if !bracket {
		path = strings.TrimPrefix(path, ".")
		end := strings.IndexAny(path+".", ".[")
		return selector{path[:end], -1}, path[end:], end > 0
	}

	if quoted, err := strconv.QuotedPrefix(inner); err == nil {
		key, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it
		rest, ok = strings.CutPrefix(inner[len(quoted):], "]")
		return selector{key, -1}, rest, ok
	}

	digits, rest, closed := strings.Cut(inner, "]")
	index, err := strconv.Atoi(digits)
	return selector{index: index}, rest, closed && err == nil && index >= 0
}

// Number is a finite number, with the digits that it was written with.
type Number struct {
	Text  string
	Value float64
}

// In returns the field's number in a JSON document. Of duplicate keys, the last counts.
func (f Field) In(data []byte) (Number, bool) {
	for _, want := range f {
		var found []byte
		eachChild(data, func(key []byte, index int, value []byte) bool {
			if index == want.index && string(key) == want.key {
				found = value
			}
			return index < 0 || index < want.index
		})
		data = found
	}
	return parseNumber(data)
}

// parseNumber accepts a JSON number, or a string that holds only a decimal number.
func parseNumber(value []byte) (Number, bool) {
	value = rawjson.TrimSpace(value)
	if len(value) > maxNumberBytes {
		return Number{}, false
	}
	if text, _, err := rawjson.StringAt(value, 0); err == nil {
		value = bytes.TrimSpace(text)
	}

	if len(bytes.Trim(value, "0123456789+-.eE")) > 0 { // ParseFloat accepts more
		return Number{}, false
	}
	n, err := strconv.ParseFloat(string(value), 64)
	return Number{string(value), n}, err == nil
}

// eachChild visits the members of an object, with the index -1, or the elements of an array, until visit returns
// false. It stops at a syntax error, and skips a key that is not Unicode.
func eachChild(data []byte, visit func(key []byte, index int, value []byte) bool) {
	i := rawjson.SkipSpace(data, 0)
	if i == len(data) || data[i] != '{' && data[i] != '[' {
		return
	}

	isObject := data[i] == '{'
	for n := 0; ; n++ {
		i = rawjson.SkipSpace(data, i+1)
		var key []byte
		var keyErr error
		index := n
		if isObject {
			end, _, err := rawjson.SkipString(data, i)
			if err != nil {
				return
			}
			key, _, keyErr = rawjson.StringAt(data, i)
			if i, err = rawjson.SkipColon(data, end); err != nil {
				return
			}
			index = -1
		}

		end, err := rawjson.SkipValue(data, i)
		if err != nil || keyErr == nil && !visit(key, index, data[i:end]) {
			return
		}
		if i = rawjson.SkipSpace(data, end); i == len(data) || data[i] != ',' {
			return
		}
	}
}

// Fields is a set of numeric fields, in the form of Field.String.
type Fields map[string]bool

// Add adds the numeric fields of a JSON document, and reports whether it has any. Outer fields come first, so that a
// large table does not crowd out the fields beside it.
func (set Fields) Add(data []byte) (found bool) {
	type value struct {
		field Field
		data  []byte
	}
	for queue, queued := []value{{nil, data}}, 0; len(queue) > 0; queue = queue[1:] {
		v := queue[0]
		if _, ok := parseNumber(v.data); ok {
			if found = true; len(set) < MaxFields {
				set[v.field.String()] = true
			}
			continue
		}
		if len(v.field) == maxDepth {
			continue
		}

		eachChild(v.data, func(key []byte, index int, child []byte) bool {
			if len(key) <= maxKeyBytes {
				queue = append(queue, value{append(v.field[:len(v.field):len(v.field)], selector{string(key), index}), child})
				queued++
			}
			return index < listedElements-1 && queued < 10*MaxFields
		})
	}
	return found
}
