package value

import (
	"bytes"
	"errors"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// This file finds the parts of a Go value that its JSON lacks. It judges values and not types, because a type whose
// affected fields are zero passes whole, and stored runs may have it.

// LossError says that a value would not arrive as it was sent.
type LossError struct{ path, reason string }

func (e *LossError) Error() string { return describe(strings.TrimPrefix(e.path, ".")) + " " + e.reason }

// IsLoss reports whether err is a [*LossError].
func IsLoss(err error) bool {
	_, ok := errors.AsType[*LossError](err)
	return ok
}

const (
	invalidText   = "has a string that is not valid UTF-8; use a []byte, or strings.ToValidUTF8"
	inexactNumber = "has an integer that would be rounded to a float64; declare an integer type or json.Number in place of any"

	inheritedMethod = "would be lost, because its struct has the JSON methods of an embedded field; give that field a name"
)

// within adds a step to the front of a LossError's path.
func within(step string, err error) error {
	if loss, ok := errors.AsType[*LossError](err); ok {
		loss.path = step + loss.path
	}
	return err
}

// walk inspects a value that encoding/json has accepted, and so has no cycle.
type walk struct {
	readsBack bool // the JSON will be decoded into the value's type

	needsTrial   bool // only a decoding can tell whether that loses something
	hasOddOffset bool
}

// readsAsType reports whether a value will be decoded into its own type. inAny says that it is within an interface.
func (w *walk) readsAsType(inAny bool) bool { return w.readsBack && !inAny }

// readsAsAny reports whether a value will be decoded into an interface, where each number becomes a float64.
func (w *walk) readsAsAny(inAny bool) bool { return w.readsBack && inAny }

// value also applies Check to the values in interfaces. inAny says that v is within an interface.
func (w *walk) value(v reflect.Value, inAny bool) error {
	kind := v.Kind()
	w.needsTrial = w.needsTrial || w.readsAsAny(inAny)
	switch {
	case kind == reflect.Interface && !v.IsNil():
		if err := Check(v.Elem().Type()); err != nil {
			return err
		}
		if needsAddress(v.Elem().Type()) && !v.Elem().IsZero() {
			return &LossError{reason: "must be a pointer, or JSON would not use the method that encodes it"}
		}
		return w.value(v.Elem(), true)
	case kind == reflect.Pointer && !v.IsNil():
		if w.readsAsType(inAny) && isNull(v.Elem()) {
			return &LossError{reason: "points to nil, and would arrive as a nil pointer"}
		}
		return w.value(v.Elem(), inAny)
	case kind == reflect.Interface || kind == reflect.Pointer:
		return nil
	}

	s := shapeOf(v.Type())
	w.needsTrial = w.needsTrial || w.readsBack && s.embedsDecoder
	switch {
	case s.encodesItself:
		return w.selfEncoded(v, s, inAny)
	case kind == reflect.Struct:
		return w.fields(v, s, inAny)
	case isCollection(kind):
		return w.items(v, inAny)
	case w.readsAsAny(inAny) && isRounded(v):
		return &LossError{reason: inexactNumber}
	}
	return nil
}

func isNull(v reflect.Value) bool { return HasNil(v.Type()) && v.IsNil() }

// isEmpty reports whether the zero value can stand for v.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Slice, reflect.Map:
		return v.Len() == 0
	case reflect.Struct:
		for _, item := range v.Fields() {
			if !isEmpty(item) {
				return false
			}
		}
		return true
	case reflect.Array:
		for _, item := range v.Seq2() {
			if !isEmpty(item) {
				return false
			}
		}
		return true
	}
	return v.IsZero()
}

// isRounded reports whether v is an integer that no float64 equals.
func isRounded(v reflect.Value) bool {
	var n big.Float
	switch {
	case v.CanInt():
		n.SetInt64(v.Int())
	case v.CanUint():
		n.SetUint64(v.Uint())
	}

	_, accuracy := n.Float64()
	return accuracy != big.Exact
}

// keepsDigits reports whether a JSON number has the same digits after it has been a float64. A fraction may be rounded.
func keepsDigits(number []byte) bool {
	if len(number) <= 15 || bytes.ContainsAny(number, ".eE") {
		return true
	}

	f, _ := strconv.ParseFloat(string(number), 64) // infinite if it is out of range
	return strconv.FormatFloat(f, 'f', -1, 64) == string(number)
}

func (w *walk) items(v reflect.Value, inAny bool) error {
	item := v.Type().Elem()
	mayBeRounded := w.readsAsAny(inAny) && item.Size() == 8
	isPlainScalar := isScalar(item.Kind()) && !encodesItself(item)
	if isPlainScalar && !mayBeRounded {
		return nil
	}

	for _, item := range v.Seq2() {
		if err := w.value(item, inAny); err != nil {
			return within("[]", err)
		}
	}
	return nil
}

func (w *walk) fields(v reflect.Value, s *shape, inAny bool) error {
	if !v.CanAddr() {
		v = exported(v)
	}

	for _, f := range s.dropped {
		if item, err := v.FieldByIndexErr(f.index); err == nil && !isEmpty(item) {
			return within("."+f.goName, f.droppedError())
		}
	}

	for i := range s.fields {
		f := &s.fields[i]
		item, err := v.FieldByIndexErr(f.index)
		if err != nil { // within an embedded nil pointer
			continue
		}

		if f.omitZero && isOmittedInPart(item) {
			return &LossError{"." + f.name, "would be omitted, because it has the method IsZero of an embedded field; remove omitzero"}
		}
		if err := w.value(item, inAny && !f.quoted); err != nil {
			return within("."+f.name, err)
		}
	}
	return nil
}

// isOmittedInPart reports whether a struct counts as zero because an embedded field does, although it has other values.
func isOmittedInPart(v reflect.Value) bool {
	v = reflect.Indirect(v)
	if v.Kind() != reflect.Struct {
		return false
	}

	v = exported(v)
	z, hasMethod := reflect.TypeAssert[zeroer](v.Addr())
	if !hasMethod {
		return false
	}

	for f, embedded := range v.Fields() {
		mayLendMethod := f.Anonymous && implements[zeroer](f.Type)
		if mayLendMethod && z.IsZero() {
			return otherValue(v, f) != "" || isOmittedInPart(embedded)
		}
	}
	return false
}

// otherValue returns the name of a field beside an embedded one that is not empty, or "".
func otherValue(v reflect.Value, embedded reflect.StructField) string {
	for f, other := range v.Fields() {
		if f.Name == embedded.Name || isIgnored(f) {
			continue
		}
		if !isEmpty(other) {
			return f.Name
		}
	}
	return ""
}

func (f field) droppedError() *LossError {
	if f.name == "" {
		return &LossError{reason: "would be lost, because no method of its type is used; give an embedded field a name, " +
			"or add UnmarshalJSON"}
	}
	return &LossError{reason: "would be lost, because another field has the same JSON name; give each its own with a tag"}
}

// selfEncoded inspects a value that has a method such as MarshalJSON. The method decides what belongs to the value.
func (w *walk) selfEncoded(v reflect.Value, s *shape, inAny bool) error {
	if v.Type() == reflect.TypeFor[time.Time]() {
		t, _ := reflect.TypeAssert[time.Time](exported(v))
		w.hasOddOffset = w.hasOddOffset || hasOddOffset(t)
		return nil
	}

	if w.readsAsType(inAny) && !s.decodesItself {
		w.needsTrial = true
		if !survives(v) {
			return &LossError{reason: "has a method that encodes it, but none that decodes it; add UnmarshalJSON or UnmarshalText"}
		}
	}
	if v.Kind() != reflect.Struct {
		return nil
	}

	v = exported(v)
	for f, embedded := range v.Fields() {
		mayLendMethod := f.Anonymous && encodesItself(f.Type) && !isNull(embedded)
		if !mayLendMethod || !bytes.Equal(jsonOf(embedded), jsonOf(v)) {
			continue
		}

		if lost := otherValue(v, f); lost != "" {
			return &LossError{"." + lost, inheritedMethod}
		}
		return w.value(embedded, inAny)
	}
	return nil
}

func hasOddOffset(t time.Time) bool {
	_, offset := t.Zone()
	return offset%60 != 0
}

// survives reports whether the default decoding restores a value that encodes itself.
func survives(v reflect.Value) bool {
	encoded, restored := jsonOf(v), reflect.New(v.Type())
	if unmarshal(encoded, restored.Interface()) != nil {
		return false
	}

	if isScalar(v.Kind()) {
		return v.Equal(restored.Elem())
	}
	return bytes.Equal(jsonOf(restored.Elem()), encoded)
}

// jsonOf returns nil if the value has no JSON.
func jsonOf(v reflect.Value) []byte {
	b, _ := marshal(pointerTo(exported(v)))
	return b
}

// exported returns v as an addressable value whose methods can be called, even if it is an embedded field of an unexported
// type.
func exported(v reflect.Value) reflect.Value {
	if v.CanAddr() {
		return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
	}
	return reflect.ValueOf(pointerTo(v)).Elem()
}
