package value

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Decode reads JSON that the app has stored, in which any field may be missing.
func Decode(data []byte, to any) error {
	err := json.Unmarshal(data, to)
	e, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return err
	}

	subject := describe(declaredPath(reflect.TypeOf(to), strings.Split(e.Field, ".")))
	kind, _, hasValue := strings.Cut(e.Value, " ") // the rest is the user's value
	switch {
	case errors.As(e.Err, new(base64.CorruptInputError)):
		return fmt.Errorf("%s is a JSON string that is not valid base64", subject)
	case hasValue:
		return fmt.Errorf("%s must be %s, but has a fraction or is out of range", subject, describeType(e.Type))
	}
	return fmt.Errorf("%s must be %s, but is a JSON %s", subject, describeType(e.Type), kind)
}

// declaredPath returns a path within a value of the type, with [] for each index and each key of a map. A key is the
// user's data, which must stay out of logs. One that contains dots spans several names.
func declaredPath(t reflect.Type, names []string) (path string) {
	for _, name := range names {
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}

		switch kind := t.Kind(); {
		case name == "" && path == "":
		case kind == reflect.Slice || kind == reflect.Array || kind == reflect.Map:
			path, t = path+"[]", t.Elem()
		case kind == reflect.Struct:
			fields := fieldsOf(t)
			if i := slices.IndexFunc(fields, func(f field) bool { return strings.EqualFold(f.name, name) }); i >= 0 {
				path, t = path+"."+fields[i].name, fields[i].typ
			}
		}
	}
	return strings.TrimPrefix(path, ".")
}

// DecodeNew is Decode for a new input. It refuses a missing field unless that is a pointer, omitempty or omitzero, and
// null for a type without nil. Otherwise a decision without data would be false.
func DecodeNew(data []byte, to any) error {
	if err := Decode(data, to); err != nil {
		return err
	}

	t := reflect.TypeOf(to).Elem()
	if t.Kind() == reflect.Interface || t == reflect.TypeFor[json.RawMessage]() {
		return nil
	}

	v := parse(data)
	if v == nil && t.Kind() == reflect.Struct && !decodesItself(t) {
		v = map[string]any{}
	} else if v == nil && encodesItself(t) {
		if encoded, _ := marshal(to); string(encoded) == "null" { // an optional value
			return nil
		}
	}
	return checkPresent(v, t, "")
}

// parse decodes valid JSON, and keeps the text of its numbers.
func parse(data []byte) (v any) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	_ = d.Decode(&v)
	return v
}

// HasNil reports whether null is a value of the type.
func HasNil(t reflect.Type) bool {
	return slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice}, t.Kind())
}

func checkPresent(v any, t reflect.Type, path string) error {
	switch {
	case v == nil && !HasNil(t) && (path == "" || !decodesJSON(t)):
		return fmt.Errorf("%s must be %s, but is null", describe(path), describeType(t))
	case v == nil || decodesItself(t):
		return nil
	case t.Kind() == reflect.Pointer:
		return checkPresent(v, t.Elem(), path)
	}

	members, _ := v.(map[string]any)
	items, _ := v.([]any)
	switch t.Kind() {
	case reflect.Struct:
		return checkMembers(members, t, path)
	case reflect.Map:
		for _, key := range slices.Sorted(maps.Keys(members)) {
			if err := checkPresent(members[key], t.Elem(), path+"[]"); err != nil {
				return err
			}
		}
	case reflect.Slice, reflect.Array:
		for _, item := range items {
			if err := checkPresent(item, t.Elem(), path+"[]"); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkMembers(members map[string]any, t reflect.Type, path string) error {
	for _, f := range fieldsOf(t) {
		name := strings.TrimPrefix(path+"."+f.name, ".")
		switch member, found := lookup(members, f.name); {
		case member == nil && f.optional:
		case !found:
			return fmt.Errorf("the field %s is missing", name)
		default:
			if err := checkPresent(member, f.typ, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// lookup ignores case, as encoding/json does.
func lookup(members map[string]any, name string) (member any, found bool) {
	if member, found = members[name]; found {
		return member, true
	}
	for _, key := range slices.Sorted(maps.Keys(members)) {
		if strings.EqualFold(key, name) {
			return members[key], true
		}
	}
	return nil, false
}

func describe(path string) string {
	if path == "" {
		return "the value"
	}
	return "the field " + path
}

func describeType(t reflect.Type) string {
	switch kind := t.Kind(); {
	case decodesItself(t):
	case kind == reflect.Struct || kind == reflect.Map:
		return "an object"
	case kind == reflect.Slice || kind == reflect.Array:
		return "a list"
	}
	return "of the type " + t.String()
}

// FromForm converts the fields of an HTTP form, which are all strings, to the numbers, booleans and lists of a struct.
func FromForm(data []byte, t reflect.Type) []byte {
	members, isObject := parse(data).(map[string]any)
	if t = indirect(t); !isObject || t.Kind() != reflect.Struct || decodesItself(t) {
		return data
	}

	for name, member := range members {
		for _, f := range fieldsOf(t) {
			if strings.EqualFold(f.name, name) && !f.quoted {
				members[name] = fromFormField(member, indirect(f.typ))
			}
		}
	}
	return MustEncode(members)
}

func fromFormField(v any, t reflect.Type) any {
	text, isText := v.(string)
	switch kind := t.Kind(); {
	case kind == reflect.String || kind == reflect.Interface || decodesItself(t):
	case kind == reflect.Slice:
		items, isList := v.([]any)
		if !isList {
			items = []any{v}
		}
		for i := range items {
			items[i] = fromFormField(items[i], indirect(t.Elem()))
		}
		return items
	case isText && text == "":
		return nil
	case isText:
		if converted := FromText(text, t); converted != nil {
			return converted
		}
	}
	return v
}

var (
	// deviceNumber matches a number with any plus sign and leading zeros, which JSON does not allow.
	deviceNumber = regexp.MustCompile(`^(?:\+|(-))?0*(\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)$`)

	booleans = map[string]bool{
		"true": true, "on": true, "yes": true, "1": true, "false": false, "off": false, "no": false, "0": false,
	}
)

// FromText returns the JSON for a number or a boolean as devices and forms write it, such as +021.5 or ON. For a pointer,
// an empty text is null. The result is nil for other texts and types.
func FromText(text string, t reflect.Type) json.RawMessage {
	text = strings.Trim(text, " \t\r\n\x00\ufeff")
	switch kind := indirect(t).Kind(); {
	case text == "" && t.Kind() == reflect.Pointer:
		return []byte("null")
	case decodesItself(indirect(t)):
	case kind == reflect.Bool:
		if b, known := booleans[strings.ToLower(text)]; known {
			return strconv.AppendBool(nil, b)
		}
	case kind >= reflect.Int && kind <= reflect.Float64:
		if m := deviceNumber.FindStringSubmatch(text); m != nil {
			return []byte(m[1] + m[2])
		}
	}
	return nil
}

// SetPayload gives a string or a byte slice an MQTT payload as it is. It returns false for any other type.
func SetPayload(payload []byte, to any) bool {
	v := reflect.ValueOf(to).Elem()
	switch t := v.Type(); {
	case decodesItself(t) || t == reflect.TypeFor[json.Number]():
		return false
	case t.Kind() == reflect.String:
		v.SetString(string(payload))
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		v.SetBytes(bytes.Clone(payload))
	default:
		return false
	}
	return true
}
