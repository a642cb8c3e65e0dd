package replay

import (
	"bytes"
	"math/big"
	"regexp"
	"strconv"
	"strings"

	"postrider/internal/rawjson"
)

// maxChanges bounds the changes that are listed for one pair of JSON values.
const maxChanges = 1000

// change is one place where a reply differs from the recorded step.
type change struct {
	at                 path
	recorded, replayed []byte // JSON; nil: absent
}

// path is a place in a reply, such as state.items[3].price. In pattern, [*] replaces the indexes, so that the changes to
// all elements of an array form one group.
type path struct {
	text, pattern string
	parent        string // text of the enclosing value
}

func root(field string) path { return path{text: field, pattern: field} }

var plainKey = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

func (p path) key(name string) path {
	part := "." + name
	if !plainKey.MatchString(name) {
		part = "[" + string(rawjson.AppendString(nil, name)) + "]"
	}
	return path{p.text + part, p.pattern + part, p.text}
}

func (p path) index(i int) path {
	return path{p.text + "[" + strconv.Itoa(i) + "]", p.pattern + "[*]", p.text}
}

// field returns the field of the reply that p is in.
func (p path) field() string {
	if i := strings.IndexAny(p.text, ".["); i >= 0 {
		return p.text[:i]
	}
	return p.text
}

// diff returns the places where two valid JSON values differ. A nil value is absent. White space, the order of keys,
// escapes and the notation of numbers do not matter.
func diff(at path, recorded, replayed []byte) []change {
	var d differ
	d.values(at, rawjson.TrimSpace(recorded), rawjson.TrimSpace(replayed))
	return d.changes
}

type differ struct{ changes []change }

func (d *differ) values(at path, a, b []byte) {
	if len(d.changes) >= maxChanges || bytes.Equal(a, b) {
		return
	}

	switch {
	case len(a) == 0 || len(b) == 0:
	case a[0] == '{' && b[0] == '{':
		d.objects(at, a, b)
		return
	case a[0] == '[' && b[0] == '[':
		d.arrays(at, a, b)
		return
	case a[0] == '"' && b[0] == '"' && stringValue(a) == stringValue(b):
		return
	case isNumber(a) && isNumber(b) && numberValue(a) == numberValue(b):
		return
	}
	d.changes = append(d.changes, change{at, orAbsent(a), orAbsent(b)})
}

func (d *differ) objects(at path, a, b []byte) {
	keysA, inA := members(a)
	keysB, inB := members(b)
	for _, key := range keysA {
		if !bytes.Equal(inA[key], inB[key]) {
			d.values(at.key(key), inA[key], inB[key])
		}
	}
	for _, key := range keysB {
		if inA[key] == nil {
			d.values(at.key(key), nil, inB[key])
		}
	}
}

func (d *differ) arrays(at path, a, b []byte) {
	a, b = a[1:], b[1:]
	for i := 0; len(d.changes) < maxChanges; i++ {
		var x, y []byte
		x, a = nextValue(a)
		y, b = nextValue(b)
		if x == nil && y == nil {
			return
		}
		if !bytes.Equal(x, y) {
			d.values(at.index(i), x, y)
		}
	}
}

// members returns the keys of an object in order, and their values. The last of duplicate keys counts.
func members(object []byte) (keys []string, values map[string][]byte) {
	values = map[string][]byte{}
	for quoted, rest := nextValue(object[1:]); quoted != nil; quoted, rest = nextValue(rest) {
		key := stringValue(quoted)
		if values[key] == nil {
			keys = append(keys, key)
		}
		values[key], rest = nextValue(rest)
	}
	return keys, values
}

// nextValue splits the next key or value from the rest of an array or object. value is nil at the end.
func nextValue(b []byte) (value, rest []byte) {
	b = bytes.TrimLeft(b, " \t\r\n,:")
	end, err := rawjson.SkipValue(b, 0)
	if err != nil {
		return nil, nil
	}
	return b[:end], b[end:]
}

// stringValue returns the text of a JSON string. One with an unpaired surrogate has no text, so it keeps its escapes, and
// gets a first byte that no text has.
func stringValue(quoted []byte) string {
	text, _, err := rawjson.StringAt(quoted, 0)
	if err != nil {
		return "\xff" + string(quoted)
	}
	return string(text)
}

func isNumber(value []byte) bool { return value[0] == '-' || '0' <= value[0] && value[0] <= '9' }

// numberValue returns a text that is equal for two JSON numbers only if they have exactly the same value.
func numberValue(number []byte) string {
	text, negative := strings.CutPrefix(strings.ToLower(string(number)), "-")
	mantissa, power, _ := strings.Cut(text, "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")

	padded := strings.TrimLeft(whole+fraction, "0")
	digits := strings.TrimRight(padded, "0")
	if digits == "" {
		return "0"
	}

	exponent := big.NewInt(int64(len(padded) - len(digits) - len(fraction)))
	if given, ok := new(big.Int).SetString(power, 10); ok {
		exponent.Add(exponent, given)
	}
	if negative {
		digits = "-" + digits
	}
	return digits + "e" + exponent.String()
}

func orAbsent(value []byte) []byte {
	if len(value) == 0 {
		return nil
	}
	return value
}
