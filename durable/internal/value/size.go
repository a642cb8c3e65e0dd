package value

import (
	"encoding/json"
	"fmt"
	"reflect"

	"postrider/internal/delta"
	"postrider/internal/errcode"
	"postrider/internal/rawjson"
)

var (
	errTooLarge = fmt.Errorf("the value has more than %d bytes %s", delta.MaxSize, errcode.Fixed.Advice())
	errTooDeep  = fmt.Errorf("the value has a cycle, or is nested more than %d levels deep", rawjson.MaxDepth)
)

// CheckSize refuses a value that no step could store, without copying it. It counts less than the length of the JSON, and
// cannot see into a type that encodes itself.
func CheckSize(v any) error {
	m := meter{left: delta.MaxSize}
	m.add(reflect.ValueOf(v), 0)
	return m.err
}

type meter struct {
	left int // bytes
	err  error
}

func (m *meter) count(bytes int) {
	m.left -= bytes
	if m.left < 0 {
		m.err = errTooLarge
	}
}

// add counts v. depth includes pointers and interfaces, of which a level of JSON may have one each.
func (m *meter) add(v reflect.Value, depth int) {
	switch kind := v.Kind(); {
	case m.err != nil:
	case depth > 3*rawjson.MaxDepth:
		m.err = errTooDeep
	case kind != reflect.String && isScalar(kind):
		m.count(1)
	case kind == reflect.Pointer || kind == reflect.Interface:
		m.add(v.Elem(), depth+1)
	case v.Type() != reflect.TypeFor[json.RawMessage]() && encodesItself(v.Type()):
	case kind == reflect.String:
		m.count(v.Len())
	case kind == reflect.Struct:
		m.addFields(v, depth+1)
	case isCollection(kind):
		m.addItems(v, depth+1)
	}
}

func (m *meter) addFields(v reflect.Value, depth int) {
	m.count(len("{}"))
	for _, f := range shapeOf(v.Type()).fields {
		item, err := v.FieldByIndexErr(f.index)
		if err != nil { // it is within an embedded nil pointer
			continue
		}

		if !f.optional {
			m.count(len(f.name) + len(`"":`))
		} else if item.IsZero() {
			continue
		}
		m.add(item, depth)
	}
}

func (m *meter) addItems(v reflect.Value, depth int) {
	m.count(v.Len())
	if m.err != nil {
		return
	}
	if isBytes(v.Type()) { // its length is its size
		return
	}

	for key, item := range v.Seq2() {
		if v.Kind() == reflect.Map {
			m.add(key, depth)
		}
		m.add(item, depth)
		if m.err != nil {
			return
		}
	}
}
