package value

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"postrider/internal/rawjson"
)

// Rules selects the checks of a decoding. Without any, only a renamed field and a value of another type are refused.
type Rules uint8

const (
	// Required refuses a missing field unless that is a pointer, omitempty or omitzero, and null for a type without nil.
	// Otherwise a decision without data would be false.
	Required Rules = 1 << iota

	// Whole refuses, with a [*LossError], what encoding/json would change or drop.
	Whole

	// ExactNames ignores a member such as "T" if its object also has the field's exact name, "t".
	ExactNames
)

var withoutUnread = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true))

// Decode reads JSON that the app has stored, in which fields may be missing.
func Decode(data []byte, to any) error { return Rules(0).Decode(data, to) }

// DecodeNew reads a new input, with all rules.
func DecodeNew(data []byte, to any) error { return (Required | Whole | ExactNames).Decode(data, to) }

// ErrRenamed says that stored data has a value which no field reads, and also lacks a required field.
var ErrRenamed = errors.New("the stored data has a value that no field reads")

// Decode reads JSON into the variable that to points at, which must be zero.
func (r Rules) Decode(data []byte, to any) error { return r.DecodeIgnoring(data, to, nil) }

// DecodeIgnoring is Decode for data whose sender may have added members. If values are left unread, it passes a digest of their
// names to wereIgnored, unless that is nil. Values that the first reader has ignored too are no sign of a renamed field.
func (r Rules) DecodeIgnoring(data []byte, to any, wereIgnored func(digest uint32) bool) error {
	if r == 0 && jsonv2.Unmarshal(data, to, withoutUnread) == nil { // the usual case, in which a scan can find nothing
		return nil
	}

	t := reflect.TypeOf(to).Elem()
	reflect.ValueOf(to).Elem().SetZero()
	if !rawjson.Valid(data) {
		return unmarshal(data, to)
	}

	data, found := scan(data, t, r)
	if err := unmarshal(data, to); err != nil {
		return err
	}
	if found.problem != nil && !isOptionalNull(data, to) {
		return found.problem
	}

	if found.unread == 0 {
		return nil
	}

	// wereIgnored is called even if no field is missing, because it also records the members.
	isKnown := wereIgnored != nil && wereIgnored(found.unread)
	if isKnown || found.missing == "" {
		return nil
	}
	return fmt.Errorf("%w, and lacks the field %s (if that was renamed, restore its JSON name, and if it is new, "+
		"make it optional with omitzero)", ErrRenamed, found.missing)
}

// isOptionalNull reports whether the data is null, and the decoded value writes itself as null too.
func isOptionalNull(data []byte, decoded any) bool {
	if string(rawjson.TrimSpace(data)) != "null" || !encodesItself(reflect.TypeOf(decoded).Elem()) {
		return false
	}

	encoded, _ := marshal(decoded)
	return string(encoded) == "null"
}

// unmarshal keeps the user's values out of its errors.
func unmarshal(data []byte, to any) error {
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
		case isCollection(kind):
			path, t = path+"[]", t.Elem()
		case kind == reflect.Struct:
			fields := shapeOf(t).fields
			if i, _ := shapeOf(t).find(name); i >= 0 {
				path, t = path+"."+fields[i].name, fields[i].typ
			}
		}
	}
	return strings.TrimPrefix(path, ".")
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

// IsImmutable reports whether a copy of a decoded value shares nothing with it that code could change.
func IsImmutable(t reflect.Type) bool {
	switch {
	case decodesItself(t):
		return t == reflect.TypeFor[time.Time]()
	case t.Kind() != reflect.Struct:
		return isScalar(t.Kind())
	}

	for f := range t.Fields() {
		if !IsImmutable(f.Type) {
			return false
		}
	}
	return true
}

func isCollection(kind reflect.Kind) bool {
	return kind == reflect.Slice || kind == reflect.Array || kind == reflect.Map
}

func isBytes(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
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
	t = indirect(t)
	isPlainStruct := t.Kind() == reflect.Struct && !decodesItself(t)
	if !isObject || !isPlainStruct {
		return data
	}

	s := shapeOf(t)
	for name, member := range members {
		if i, _ := s.find(name); i >= 0 && !s.fields[i].quoted {
			members[name] = fromFormField(member, indirect(s.fields[i].typ))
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
