package value

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"

	"postrider/internal/rawjson"
)

var (
	lenient = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))

	// strict writes the same bytes, but refuses invalid UTF-8, and map keys that have the same text.
	strict = jsonv2.JoinOptions(lenient, jsontext.AllowInvalidUTF8(false), jsontext.AllowDuplicateNames(false))

	// withoutRaw exempts raw JSON from strict, because it keeps its bytes.
	withoutRaw = jsonv2.WithMarshalers(jsonv2.MarshalFunc(func(raw json.RawMessage) ([]byte, error) {
		if !utf8.Valid(raw) {
			return raw, nil
		}
		return []byte("null"), nil
	}))

	// inUTC is for a time whose offset has seconds, as most zones had before 1900. RFC 3339 would drop them, and so move the
	// instant.
	inUTC = jsonv2.WithMarshalers(jsonv2.MarshalFunc(func(t time.Time) ([]byte, error) {
		if hasOddOffset(t) {
			t = t.UTC()
		}
		return t.MarshalJSON()
	}))
)

// Encode returns the JSON of a user's value whose reader is unknown. A json.RawMessage keeps its bytes. A [*LossError]
// comes with the JSON, because a replay must accept what the run has already sent.
func Encode(v any) (json.RawMessage, error) { return EncodeFor(v, nil) }

// EncodeFor is Encode for a value that will be decoded into the type t, unless t is nil. It also refuses what that would lose.
func EncodeFor(v any, t reflect.Type) (json.RawMessage, error) {
	if err := CheckSize(v); err != nil {
		return nil, err
	}
	return EncodeUnstored(v, t)
}

// EncodeUnstored is EncodeFor for a value of any size, which the node never stores.
func EncodeUnstored(v any, t reflect.Type) (json.RawMessage, error) {
	switch v := v.(type) {
	case nil:
		return []byte("null"), nil
	case json.RawMessage:
		return encodeRaw(v, t)
	}
	return encode(pointerTo(reflect.ValueOf(v)), t)
}

// encode is EncodeFor for a pointer to the value.
func encode(p any, t reflect.Type) (json.RawMessage, error) {
	if err := Check(reflect.TypeOf(p).Elem()); err != nil {
		return nil, err
	}

	b, err := jsonv2.Marshal(p, strict)
	var textErr error
	if err != nil {
		if b, err = marshal(p); err != nil {
			return nil, err
		}
		textErr = checkText(p)
	}

	w := walk{readsBack: t != nil}
	if err := w.value(reflect.ValueOf(p).Elem(), t != nil && t.Kind() == reflect.Interface); err != nil {
		return b, err
	}
	if w.hasOddOffset {
		if b, err = jsonv2.Marshal(p, lenient, inUTC); err != nil {
			return nil, err
		}
	}

	if textErr == nil && w.needsTrial {
		return b, tryDecoding(b, t)
	}
	return b, textErr
}

func encodeRaw(raw json.RawMessage, t reflect.Type) (json.RawMessage, error) {
	if raw == nil {
		return []byte("null"), nil
	}
	if !rawjson.Valid(raw) {
		return nil, errors.New("the value is not valid JSON")
	}

	raw = bytes.Clone(rawjson.TrimSpace(raw))
	switch {
	case !utf8.Valid(raw):
		return raw, &LossError{reason: invalidText}
	case t != nil && t.Kind() == reflect.Interface:
		return raw, tryDecoding(raw, t)
	}
	return raw, nil
}

// checkText describes why strict has refused a value that is otherwise valid.
func checkText(p any) error {
	_, err := jsonv2.Marshal(p, strict, withoutRaw)
	if err == nil {
		return nil
	}

	loss := &LossError{reason: invalidText}
	if errors.Is(err, jsontext.ErrDuplicateName) {
		loss.reason = "has two keys with the same text"
	}
	return loss
}

// tryDecoding returns a LossError unless the type t can read all of its JSON.
func tryDecoding(data []byte, t reflect.Type) error {
	err := (Whole | ExactNames).Decode(data, reflect.New(t).Interface())
	if err == nil || IsLoss(err) {
		return err
	}
	return &LossError{reason: "cannot be read from its own JSON: " + err.Error()}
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

func marshal(v any) ([]byte, error) { return jsonv2.Marshal(v, lenient) }

// EncodeState is EncodeFor for a pointer to a state. It keeps the members of the stored state that the struct lacks, so
// that a rollback to older code loses nothing.
func EncodeState(state any, stored json.RawMessage) (json.RawMessage, error) {
	if err := CheckSize(state); err != nil {
		return nil, err
	}

	t := reflect.TypeOf(state).Elem()
	b, err := encode(state, t)
	if err != nil {
		return b, err
	}

	hasOwnJSON := encodesItself(t) || decodesItself(t)
	if t.Kind() != reflect.Struct || hasOwnJSON {
		return b, nil
	}

	var unknown map[string]json.RawMessage
	_ = json.Unmarshal(stored, &unknown) // it has been decoded into the struct
	maps.DeleteFunc(unknown, func(name string, _ json.RawMessage) bool {
		i, _ := shapeOf(t).find(name)
		return i >= 0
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
