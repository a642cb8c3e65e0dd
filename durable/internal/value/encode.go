package value

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"postrider/internal/rawjson"
)

// Encode returns the JSON of a user's value. A json.RawMessage keeps its bytes.
func Encode(v any) (json.RawMessage, error) {
	switch v := v.(type) {
	case nil:
		return []byte("null"), nil
	case json.RawMessage:
		if v == nil {
			return []byte("null"), nil
		}
		if !rawjson.Valid(v) {
			return nil, errors.New("the value is not valid JSON")
		}
		return bytes.Clone(rawjson.TrimSpace(v)), nil
	}

	if err := Check(reflect.TypeOf(v)); err != nil {
		return nil, err
	}

	b, err := marshal(pointerTo(reflect.ValueOf(v)))
	if err != nil {
		return nil, err
	}
	return b, checkInterfaces(reflect.ValueOf(v))
}

// checkInterfaces is Check for the values in the interfaces of v, which has no cycle.
func checkInterfaces(v reflect.Value) (err error) {
	switch kind := v.Kind(); {
	case kind == reflect.Interface && !v.IsNil():
		if err := Check(v.Elem().Type()); err != nil {
			return err
		}
		return checkInterfaces(v.Elem())
	case isScalar(kind) || kind == reflect.Interface || encodesItself(v.Type()):
	case kind == reflect.Pointer:
		return checkInterfaces(v.Elem())
	case kind == reflect.Struct:
		for _, m := range membersOf(v) {
			err = cmp.Or(err, checkInterfaces(m.value))
		}
	case !isScalar(v.Type().Elem().Kind()):
		for _, item := range v.Seq2() {
			err = cmp.Or(err, checkInterfaces(item))
		}
	}
	return err
}

// isScalar also holds for reflect.Invalid, which a nil pointer gives.
func isScalar(kind reflect.Kind) bool { return kind <= reflect.Complex128 || kind == reflect.String }

// pointerTo returns a pointer to a copy of v. Without an address, encoding/json ignores a MarshalJSON with a pointer
// receiver, and writes a big.Int as {}.
func pointerTo(v reflect.Value) any {
	p := reflect.New(v.Type())
	p.Elem().Set(v)
	return p.Interface()
}

// MustEncode returns the JSON of a value that the runtime has built.
func MustEncode(v any) json.RawMessage {
	b, err := marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

func marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

// EncodeState is Encode for a pointer to a state. It keeps the members of the stored state that the struct lacks, so
// that a rollback to older code loses nothing.
func EncodeState(state any, stored json.RawMessage) (json.RawMessage, error) {
	b, err := Encode(state)
	t := reflect.TypeOf(state).Elem()
	if err != nil || t.Kind() != reflect.Struct || encodesItself(t) || decodesItself(t) {
		return b, err
	}

	var unknown map[string]json.RawMessage
	_ = json.Unmarshal(stored, &unknown) // it has been decoded into the struct
	maps.DeleteFunc(unknown, func(name string, _ json.RawMessage) bool {
		return slices.ContainsFunc(fieldsOf(t), func(f field) bool { return strings.EqualFold(f.name, name) })
	})

	b = b[:len(b)-1]
	for _, name := range slices.Sorted(maps.Keys(unknown)) {
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = append(append(rawjson.AppendString(b, name), ':'), unknown[name]...)
	}
	return append(b, '}'), nil
}
