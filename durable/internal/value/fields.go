// Package value converts the values of a Go app to and from JSON. It adds the checks that encoding/json lacks: a new value
// arrives whole or is refused, and a missing or renamed field does not become zero.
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

// field is a field of a struct, or of a struct that it embeds.
type field struct {
	name     string // in JSON; empty for an unexported field
	goName   string
	index    []int
	typ      reflect.Type
	named    bool // the name is from a tag
	optional bool
	omitZero bool // the tag has the option omitzero, and the type has the method IsZero
	quoted   bool // the tag has the option string
	strict   bool // the tag has the option case:strict
}

type zeroer interface{ IsZero() bool }

// shape is how encoding/json treats a type.
type shape struct {
	encodesItself, decodesItself, decodesJSON bool

	// The rest is for a struct. fields has the members of its object, outermost first.
	fields []field
	byName map[string]int

	// dropped has the fields that encoding/json ignores, although no tag says so.
	dropped []field

	// compared has the fields that count for a checksum, sorted by name. Journals depend on this selection.
	compared []field

	// embedsDecoder means that the method which decodes the struct may be that of an embedded field.
	embedsDecoder bool
}

var shapeCache, checkCache sync.Map // keyed by reflect.Type

func shapeOf(t reflect.Type) *shape {
	if known, ok := shapeCache.Load(t); ok {
		return known.(*shape)
	}

	s := &shape{encodesItself: hasEncoder(t) || hasEncoder(reflect.PointerTo(t))}
	s.decodesJSON = hasJSONDecoder(t)
	s.decodesItself = hasDecoder(t)
	if t.Kind() == reflect.Struct {
		s.addFields(t)
	}

	shapeCache.Store(t, s)
	return s
}

func (s *shape) addFields(t reflect.Type) {
	all := collectFields(t, nil)
	slices.SortStableFunc(all, func(a, b field) int { return cmp.Compare(len(a.index), len(b.index)) })

	s.byName = map[string]int{}
	for i, f := range all {
		if f.name != "" && dominates(f, slices.Concat(all[:i], all[i+1:])) {
			s.byName[f.name] = len(s.fields)
			s.fields = append(s.fields, f)
		} else {
			s.dropped = append(s.dropped, f)
		}
	}

	all = slices.DeleteFunc(all, func(f field) bool { return f.name == "" })
	slices.SortStableFunc(all, func(a, b field) int { return cmp.Compare(a.name, b.name) })
	s.compared = slices.CompactFunc(all, func(a, b field) bool { return a.name == b.name })

	for f := range t.Fields() {
		s.embedsDecoder = s.embedsDecoder || f.Anonymous && s.decodesItself && hasDecoder(f.Type)
	}
}

// dominates has the rule of encoding/json for fields with one name: the outermost one wins, or else the only one with a tag.
func dominates(f field, others []field) bool {
	return !slices.ContainsFunc(others, func(other field) bool {
		if other.name != f.name || len(other.index) > len(f.index) {
			return false
		}
		return len(other.index) < len(f.index) || other.named || !f.named
	})
}

// find returns the index of the field that reads a member, or -1. The exact name comes first, and then any other case.
func (s *shape) find(name string) (i int, isExact bool) {
	if i, found := s.byName[name]; found {
		return i, true
	}
	for i := range s.fields {
		if f := &s.fields[i]; !f.strict && strings.EqualFold(f.name, name) {
			return i, false
		}
	}
	return -1, false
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
		case isIgnored(f):
		case name == "" && isEmbeddedStruct(f):
			for _, inner := range collectFields(indirect(f.Type), append(outer, t)) {
				inner.index = slices.Concat(f.Index, inner.index)
				inner.goName = f.Name + "." + inner.goName
				inner.optional = inner.optional || isPointer
				fields = append(fields, inner)
			}
		case f.IsExported() || isEmbeddedStruct(f):
			fields = append(fields, field{
				name: cmp.Or(name, f.Name), goName: f.Name, index: f.Index, typ: f.Type, named: name != "",
				optional: isPointer || slices.Contains(options, "omitempty") || slices.Contains(options, "omitzero"),
				omitZero: slices.Contains(options, "omitzero") && implements[zeroer](f.Type),
				quoted:   slices.Contains(options, "string"),
				strict:   slices.Contains(options, "case:strict"),
			})
		default:
			fields = append(fields, field{goName: f.Name, index: f.Index, typ: f.Type})
		}
	}
	return fields
}

func isIgnored(f reflect.StructField) bool { return f.Tag.Get("json") == "-" || f.Name == "_" }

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

func hasJSONDecoder(t reflect.Type) bool {
	return implements[json.Unmarshaler](t) || implements[jsonv2.UnmarshalerFrom](t) && !isNumber(t)
}

func hasDecoder(t reflect.Type) bool {
	return hasJSONDecoder(t) || implements[encoding.TextUnmarshaler](t)
}

func encodesItself(t reflect.Type) bool { return shapeOf(t).encodesItself }
func decodesItself(t reflect.Type) bool { return shapeOf(t).decodesItself }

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
	if seen[t] {
		return nil
	}
	if t.Kind() != reflect.Interface && encodesItself(t) {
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
		tag := strings.Split(f.Tag.Get("json"), ",")
		embedsStruct := f.Anonymous && f.Type.Kind() == reflect.Struct // JSON cannot set an unexported embedded pointer

		switch {
		case isIgnored(f):
		case slices.Contains(tag[1:], "embed"): // collectFields ignores it
			return fmt.Errorf("the field %s of %s cannot have the JSON option embed", f.Name, t)
		case strings.ContainsAny(tag[0], "\\'\"`"): // JSON would use another name
			return fmt.Errorf("the JSON name of the field %s of %s cannot have a quote or a backslash", f.Name, t)
		case !f.IsExported() && !embedsStruct:
			return fmt.Errorf("the field %s of %s would not be stored; export it, or give it the tag `json:\"-\"`", f.Name, t)
		default:
			if err := check(f.Type, seen); err != nil {
				return err
			}
		}
	}
	return nil
}
