package value

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"postrider/internal/rawjson"
)

// Hash returns the first digits of the SHA-256 of b, in hexadecimal.
func Hash(b []byte, digits int) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:digits/2])
}

// Checksum identifies the arguments of an operation, as the SDKs do. Encode must have accepted v. A struct's fields that
// are zero or empty do not count, so that a new field strands no run. A map's entries all count.
func Checksum(v any) string {
	return Hash(appendCanonical(make([]byte, 0, 128), reflect.ValueOf(v)), 12)
}

func appendCanonical(b []byte, v reflect.Value) []byte {
	switch kind := v.Kind(); {
	case !v.IsValid() || isNull(v):
		return append(b, "null"...)
	case kind == reflect.Interface:
		return appendCanonical(b, v.Elem())
	case isOpaque(v.Type()):
		encoded, _ := marshal(pointerTo(v)) // Encode has accepted it
		return appendCanonical(b, reflect.ValueOf(parse(encoded)))
	case kind == reflect.Pointer:
		return appendCanonical(b, v.Elem())
	case kind == reflect.Struct || kind == reflect.Map:
		return appendObject(b, membersOf(v))
	case kind == reflect.Slice || kind == reflect.Array:
		return appendList(b, v)
	}
	return appendScalar(b, v)
}

// isOpaque reports whether only encoding/json knows the form of a type's values.
func isOpaque(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice:
		return isBytes(t) || encodesItself(t)
	case reflect.Map:
		return t.Key().Kind() != reflect.String || encodesItself(t)
	}
	return encodesItself(t)
}

type member struct {
	name  string
	value reflect.Value
}

func membersOf(v reflect.Value) (members []member) {
	if v.Kind() == reflect.Map {
		for key, item := range v.Seq2() {
			members = append(members, member{key.String(), item})
		}
		slices.SortFunc(members, func(a, b member) int { return cmp.Compare(a.name, b.name) })
		return members
	}

	for _, f := range shapeOf(v.Type()).compared {
		item, err := v.FieldByIndexErr(f.index)
		if err != nil { // it is within an embedded nil pointer
			continue
		}
		if !item.IsZero() && !hasNoItems(item) {
			members = append(members, member{f.name, item})
		}
	}
	return members
}

// hasNoItems reports whether v is an empty slice or map.
func hasNoItems(v reflect.Value) bool {
	return (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
}

func appendObject(b []byte, members []member) []byte {
	b = append(b, '{')
	for i, m := range members {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendCanonical(append(rawjson.AppendString(b, m.name), ':'), m.value)
	}
	return append(b, '}')
}

func appendList(b []byte, v reflect.Value) []byte {
	b = append(b, '[')
	for i := range v.Len() {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendCanonical(b, v.Index(i))
	}
	return append(b, ']')
}

func appendScalar(b []byte, v reflect.Value) []byte {
	isNumber := v.Type() == reflect.TypeFor[json.Number]()
	switch {
	case isNumber && !strings.ContainsAny(v.String(), ".eE"):
		return append(b, v.String()...)
	case isNumber:
		f, _ := strconv.ParseFloat(v.String(), 64) // infinite if it is out of range
		return appendFloat(b, f)
	case v.CanFloat():
		return appendFloat(b, v.Float())
	case v.CanInt():
		return strconv.AppendInt(b, v.Int(), 10)
	case v.CanUint():
		return strconv.AppendUint(b, v.Uint(), 10)
	case v.Kind() == reflect.Bool:
		return strconv.AppendBool(b, v.Bool())
	}
	return rawjson.AppendString(b, v.String())
}

// appendFloat avoids the decimal form of a fraction, which differs between languages.
func appendFloat(b []byte, f float64) []byte {
	switch {
	case f == 0:
		return append(b, '0')
	case f == math.Trunc(f):
		return strconv.AppendFloat(b, f, 'f', 0, 64)
	}
	return fmt.Appendf(b, `"float:%016x"`, math.Float64bits(f))
}
