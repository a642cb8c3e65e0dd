// Package value converts the values of a Go app to and from JSON. It adds the checks that encoding/json lacks: no field
// is dropped silently, and a missing field of a new input does not become zero.
package value

import (
	"cmp"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// field is a member of a struct's JSON object.
type field struct {
	name     string
	index    []int
	typ      reflect.Type
	optional bool
	quoted   bool // the field's tag has the option string
}

var fieldCache, checkCache sync.Map // keyed by reflect.Type

// fieldsOf returns the members of a struct, including those of its embedded structs, sorted by name.
func fieldsOf(t reflect.Type) []field {
	if known, ok := fieldCache.Load(t); ok {
		return known.([]field)
	}

	fields := collectFields(t, nil)
	slices.SortStableFunc(fields, func(a, b field) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(len(a.index), len(b.index)))
	})
	fields = slices.CompactFunc(fields, func(a, b field) bool { return a.name == b.name })
	fieldCache.Store(t, fields)
	return fields
}

func collectFields(t reflect.Type, outer []reflect.Type) (fields []field) {
	if slices.Contains(outer, t) {
		return nil
	}

	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		name, rest, _ := strings.Cut(tag, ",")
		options, isPointer := strings.Split(rest, ","), f.Type.Kind() == reflect.Pointer

		switch {
		case tag == "-":
		case name == "" && isEmbeddedStruct(f):
			for _, inner := range collectFields(indirect(f.Type), append(outer, t)) {
				inner.index, inner.optional = slices.Concat(f.Index, inner.index), inner.optional || isPointer
				fields = append(fields, inner)
			}
		case f.IsExported() || isEmbeddedStruct(f):
			optional := isPointer || slices.Contains(options, "omitempty") || slices.Contains(options, "omitzero")
			fields = append(fields, field{cmp.Or(name, f.Name), f.Index, f.Type, optional, slices.Contains(options, "string")})
		}
	}
	return fields
}

func isEmbeddedStruct(f reflect.StructField) bool {
	return f.Anonymous && indirect(f.Type).Kind() == reflect.Struct
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func implements[I any](t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[I]()) || reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// isNumber reports whether the type is json.Number, which counts as a plain value despite its methods.
func isNumber(t reflect.Type) bool { return indirect(t) == reflect.TypeFor[json.Number]() }

func hasEncoder(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) ||
		t.Implements(reflect.TypeFor[jsonv2.MarshalerTo]()) && !isNumber(t)
}

func encodesItself(t reflect.Type) bool { return hasEncoder(t) || hasEncoder(reflect.PointerTo(t)) }

func decodesJSON(t reflect.Type) bool {
	return implements[json.Unmarshaler](t) || implements[jsonv2.UnmarshalerFrom](t) && !isNumber(t)
}

func decodesItself(t reflect.Type) bool {
	return decodesJSON(t) || implements[encoding.TextUnmarshaler](t)
}

// Check returns an error if JSON cannot hold a value of the type, or would lose a part of it.
func Check(t reflect.Type) error {
	known, ok := checkCache.Load(t)
	if !ok {
		known = check(t, map[reflect.Type]bool{})
		checkCache.Store(t, known)
	}
	err, _ := known.(error)
	return err
}

func check(t reflect.Type, seen map[reflect.Type]bool) error {
	if seen[t] || t.Kind() != reflect.Interface && encodesItself(t) {
		return nil
	}
	seen[t] = true

	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		if t.Kind() == reflect.Map && needsAddress(t.Elem()) {
			return fmt.Errorf("the values of %s must be pointers, or JSON would not use the method that encodes them", t)
		}
		return check(t.Elem(), seen)
	case reflect.Struct:
		return checkFields(t, seen)
	case reflect.Interface:
		if t.NumMethod() == 0 {
			return nil
		}
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
	default:
		return nil
	}
	return fmt.Errorf("a value of the type %s cannot be stored as JSON", t)
}

// needsAddress reports whether a part of the type's values is encoded by a method with a pointer receiver.
func needsAddress(t reflect.Type) bool {
	switch {
	case encodesItself(t):
		return !hasEncoder(t)
	case t.Kind() == reflect.Array:
		return needsAddress(t.Elem())
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			if f.Tag.Get("json") != "-" && needsAddress(f.Type) {
				return true
			}
		}
	}
	return false
}

func checkFields(t reflect.Type, seen map[reflect.Type]bool) error {
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		options := strings.Split(tag, ",")[1:]

		switch {
		case tag == "-" || f.Name == "_":
		case slices.Contains(options, "embed") || slices.Contains(options, "case:strict"): // fieldsOf and lookup ignore them
			return fmt.Errorf("the field %s of %s cannot have the JSON option embed or case:strict", f.Name, t)
		case !f.IsExported() && !(f.Anonymous && f.Type.Kind() == reflect.Struct): // JSON cannot set such a pointer
			return fmt.Errorf("the field %s of %s would not be stored; export it, or give it the tag `json:\"-\"`", f.Name, t)
		default:
			if err := check(f.Type, seen); err != nil {
				return err
			}
		}
	}
	return nil
}
