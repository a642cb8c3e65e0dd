package value

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"postrider/internal/rawjson"
)

// This file compares JSON with the type that will read it, and finds what encoding/json would not report.

// scanner reads valid JSON once, so it ignores the errors of rawjson.
type scanner struct {
	data  []byte
	at    int
	rules Rules
	path  []string

	findings

	// outranked has the names that ExactNames ignores.
	outranked []span
}

type findings struct {
	problem error  // the first one, other than a value of another type
	missing string // the path of the first required field that the data lacks
	unread  uint32 // a digest of the names of the values that no field reads; 0 if there are none
}

type span struct{ start, end int }

// scan also returns the JSON to decode.
func scan(data []byte, t reflect.Type, rules Rules) ([]byte, findings) {
	s := scanner{data: data, rules: rules, path: make([]string, 0, 8)}
	s.value(t)
	if s.outranked == nil {
		return data, s.findings
	}

	data = bytes.Clone(data)
	for _, name := range s.outranked {
		copy(data[name.start+1:name.end-1], bytes.Repeat([]byte(","), name.end-name.start)) // no field has such a name
	}
	return scan(data, t, rules&^ExactNames)
}

func (s *scanner) where() string { return strings.TrimPrefix(strings.Join(s.path, ""), ".") }

func (s *scanner) lose(reason string) {
	if s.rules&Whole != 0 && s.problem == nil {
		s.problem = &LossError{s.where(), reason}
	}
}

// peek returns the first byte of the next value or name.
func (s *scanner) peek() byte {
	s.at = rawjson.SkipSpace(s.data, s.at)
	return s.data[s.at]
}

// skip returns the next value.
func (s *scanner) skip() []byte {
	start := rawjson.SkipSpace(s.data, s.at)
	s.at, _ = rawjson.SkipValue(s.data, start)
	return s.data[start:s.at]
}

// more is called at the start of an object or a list, and after each item. It reports whether another item follows.
func (s *scanner) more() bool {
	if c := s.peek(); c != '}' && c != ']' {
		s.at++
	}
	if c := s.peek(); c != '}' && c != ']' {
		return true
	}

	s.at++
	return false
}

// text reads a string. isValid is false if decoding would put U+FFFD into it.
func (s *scanner) text() (text []byte, isValid bool) {
	start := rawjson.SkipSpace(s.data, s.at)
	end, escaped, _ := rawjson.SkipString(s.data, start)
	s.at, text = end, s.data[start+1:end-1]
	if !escaped {
		return text, utf8.Valid(text)
	}

	unescaped, err := rawjson.Unescape(text)
	if err != nil {
		return text, false
	}
	return unescaped, utf8.Valid(unescaped)
}

func (s *scanner) colon() { s.at, _ = rawjson.SkipColon(s.data, s.at) }

func (s *scanner) value(t reflect.Type) {
	c := s.peek()
	if c == 'n' {
		s.skip()
		s.null(t)
		return
	}

	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	shape, kind := shapeOf(t), t.Kind()

	switch {
	case shape.embedsDecoder && s.rules&Whole != 0:
		s.inherited(s.skip(), t, shape)
	case shape.decodesJSON, kind == reflect.Interface && s.rules&Whole == 0:
		s.skip()
	case c == '"' && s.rules&Whole != 0:
		if _, isValid := s.text(); !isValid {
			s.lose("has a string that is not valid Unicode")
		}
	case c == '{' && kind == reflect.Struct:
		s.object(shape)
	case c == '{' && (kind == reflect.Map || kind == reflect.Interface):
		s.entries(itemOf(t))
	case c == '[' && (kind == reflect.Slice || kind == reflect.Array || kind == reflect.Interface):
		s.list(t)
	default:
		if number := s.skip(); kind == reflect.Interface && !keepsDigits(number) {
			s.lose(inexactNumber)
		}
	}
}

func itemOf(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Interface {
		return t
	}
	return t.Elem()
}

func (s *scanner) null(t reflect.Type) {
	isAllowed := s.rules&Required == 0 || HasNil(t)
	if isAllowed || s.problem != nil {
		return
	}

	shape := shapeOf(t)
	isTop := len(s.path) == 0
	isPlainStruct := t.Kind() == reflect.Struct && !shape.decodesItself
	switch {
	case isTop && isPlainStruct:
		s.require(shape, make([]seen, len(shape.fields)))
	case isTop || !shape.decodesJSON:
		s.problem = fmt.Errorf("%s must be %s, but is null", describe(s.where()), describeType(t))
	}
}

func (s *scanner) push(step ...string) { s.path = append(s.path, step...) }
func (s *scanner) pop(steps int)       { s.path = s.path[:len(s.path)-steps] }

func (s *scanner) list(t reflect.Type) {
	length := 0
	s.push("[]")
	for item := itemOf(t); s.more(); length++ {
		s.value(item)
	}
	s.pop(1)

	if t.Kind() == reflect.Array && length != t.Len() {
		s.lose(fmt.Sprintf("must have %d items, but has %d", t.Len(), length))
	}
}

const repeatedName = "occurs twice, with different values"

// entries reads the object of a map.
func (s *scanner) entries(item reflect.Type) {
	values := map[string][]byte{}
	s.push("[]")
	for s.more() {
		key, isValid := s.text()
		if !isValid {
			s.lose("has a key that is not valid Unicode")
		}
		s.colon()

		start := s.at
		s.value(item)
		if s.rules&Whole == 0 {
			continue
		}

		value := rawjson.TrimSpace(s.data[start:s.at])
		if earlier, repeated := values[string(key)]; repeated && !bytes.Equal(earlier, value) {
			s.lose(repeatedName)
		}
		values[string(key)] = value
	}
	s.pop(1)
}

// seen is what an object has had for a field.
type seen struct {
	value   []byte
	isExact bool
}

// variant is a member whose name differs from its field's in case.
type variant struct {
	name  span
	field int
}

// object reads the object of a struct.
func (s *scanner) object(shape *shape) {
	fields := append(make([]seen, 0, 16), make([]seen, len(shape.fields))...)
	variants := make([]variant, 0, 16)

	for s.more() {
		start := s.at
		name, _ := s.text()
		i, isExact := shape.find(string(name))
		if i >= 0 && !isExact {
			variants = append(variants, variant{span{start, s.at}, i})
		}

		s.colon()
		if i < 0 {
			s.ignore(name, shape)
			continue
		}
		s.member(&shape.fields[i], &fields[i])
		fields[i].isExact = fields[i].isExact || isExact
	}

	for _, v := range variants {
		if s.rules&ExactNames != 0 && fields[v.field].isExact {
			s.outranked = append(s.outranked, v.name)
		}
	}
	s.require(shape, fields)
}

func (s *scanner) member(f *field, earlier *seen) {
	s.push(".", f.name)
	isNull, start := s.peek() == 'n', s.at
	if isNull && f.optional {
		s.skip()
	} else {
		s.value(f.typ)
	}

	value := s.data[start:s.at]
	if earlier.value != nil && !bytes.Equal(earlier.value, value) {
		s.lose(repeatedName)
	}
	earlier.value = value
	s.pop(2)
}

// ignore skips a member that no field reads.
func (s *scanner) ignore(name []byte, shape *shape) {
	if isZero(s.skip()) {
		return
	}

	s.unread = max(1, crc32.Update(s.unread, crc32.IEEETable, name))
	for _, f := range shape.dropped {
		if f.name == "" || strings.EqualFold(f.name, string(name)) {
			s.push(".", f.goName)
			s.lose(f.droppedError().reason)
			s.pop(2)
		}
	}
}

// isZero reports whether a JSON value is one that a missing field would get anyway.
func isZero(value []byte) bool {
	return slices.Contains([]string{"null", "false", "0", `""`, "[]"}, string(value))
}

// require notes the first missing field, in the order of their names.
func (s *scanner) require(shape *shape, fields []seen) {
	var missing []string
	for i := range fields {
		if f := &shape.fields[i]; fields[i].value == nil && !f.optional {
			missing = append(missing, f.name)
		}
	}
	if missing == nil || s.missing != "" {
		return
	}

	s.missing = strings.TrimPrefix(s.where()+"."+slices.Min(missing), ".")
	if s.rules&Required != 0 && s.problem == nil {
		s.problem = fmt.Errorf("the field %s is missing", s.missing)
	}
}

// inherited checks a struct that may have the decoding method of an embedded field, which would not set the other fields.
func (s *scanner) inherited(data []byte, t reflect.Type, shape *shape) {
	var members map[string]json.RawMessage
	decoded := reflect.New(t)
	if unmarshal(data, &members) != nil || unmarshal(data, decoded.Interface()) != nil {
		return
	}

	for i, f := range shape.fields {
		if got, err := decoded.Elem().FieldByIndexErr(f.index); err == nil && !got.IsZero() {
			continue
		}

		for name, member := range members {
			if reader, _ := shape.find(name); reader != i {
				continue
			}

			sent := reflect.New(f.typ)
			if unmarshal(member, sent.Interface()) == nil && !sent.Elem().IsZero() {
				s.push(".", f.name)
				s.lose(inheritedMethod)
				s.pop(2)
			}
		}
	}
}

// HasCaseVariants reports whether valid JSON has two names that differ only in case. Without them, ExactNames has no effect.
func HasCaseVariants(data []byte) bool {
	spellings := map[string]string{}
	s := scanner{data: data}
	for {
		quote := bytes.IndexByte(data[s.at:], '"')
		if quote < 0 {
			return false
		}

		s.at += quote
		end, _, err := rawjson.SkipString(data, s.at)
		if err != nil {
			return false
		}
		if _, err := rawjson.SkipColon(data, end); err != nil {
			s.at = end
			continue
		}

		text, _ := s.text()
		name := string(text)
		folded := strings.ToLower(strings.ToUpper(name))
		if other, found := spellings[folded]; found && other != name {
			return true
		}
		spellings[folded] = name
	}
}
