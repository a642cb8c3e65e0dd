package scenariotest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"postrider/internal/units"
)

type (
	object = map[string]any
	list   = []any
)

// mismatch is the panic with which a scenario fails, so that an expected failure need not fail the test.
type mismatch string

func failf(format string, args ...any) { panic(mismatch(fmt.Sprintf(format, args...))) }

// catch must be deferred. It recovers from a mismatch.
func catch(failure *string) {
	switch r := recover().(type) {
	case nil:
	case mismatch:
		*failure = string(r)
	default:
		panic(r)
	}
}

func must(err error) {
	if err != nil {
		failf("%v", err)
	}
}

func encode(v any) json.RawMessage {
	text, err := json.Marshal(v)
	must(err)
	return text
}

// decode keeps the digits of numbers.
func decode[Text ~string | ~[]byte](text Text) (v any) {
	d := json.NewDecoder(bytes.NewReader([]byte(text)))
	d.UseNumber()
	must(d.Decode(&v))
	return v
}

func equal(got, want any) {
	if g, w := encode(decode(encode(got))), encode(decode(encode(want))); !bytes.Equal(g, w) {
		failf("got %.600s, want %.600s", g, w)
	}
}

func contains(got string, want any) {
	if !strings.Contains(got, inGo(want)) {
		failf("got %.600q, want it to contain %q", got, inGo(want))
	}
}

func matches(got string, pattern any) {
	re, err := regexp.Compile("(?s)" + inGo(pattern))
	if must(err); !re.MatchString(got) {
		failf("got %.600q, want a match of %q", got, inGo(pattern))
	}
}

// equalAt compares parts of a value. The empty path is the whole.
func equalAt(got any, want any) {
	for path, item := range want.(object) {
		if pattern, ok := item.(object); ok && len(pattern) == 1 && pattern["matches"] != nil {
			matches(fmt.Sprint(at(got, path)), pattern["matches"])
		} else {
			equal(object{path: at(got, path)}, object{path: item})
		}
	}
}

// equalItems compares a list, or only its length if want is a number.
func equalItems(got list, want any) {
	if _, counts := want.(json.Number); counts {
		equal(len(got), want)
	} else {
		equal(append(list{}, got...), want)
	}
}

// at follows keys and indexes that are joined by dots. It returns nil for an absent value.
func at(v any, path string) any {
	for key := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '.' }) {
		items, isList := v.(list)
		members, _ := v.(object)
		switch i, err := strconv.Atoi(key); {
		case isList && key == "length":
			v = len(items)
		case isList && err == nil && i < len(items):
			v = items[i]
		default:
			v = members[key]
		}
	}
	return v
}

// arguments returns a list as it is, and any other value as its only item.
func arguments(v any) list {
	if items, ok := v.(list); ok {
		return items
	}
	return list{v}
}

// item returns nil beyond the end of a list.
func item(items list, i int) any {
	if i < len(items) {
		return items[i]
	}
	return nil
}

func text(v any) string {
	s, _ := v.(string)
	return s
}

func integer(v any) int {
	n, _ := strconv.ParseFloat(fmt.Sprint(v), 64)
	return int(n)
}

// duration reads a text with units, or a number of seconds.
func duration(v any) time.Duration {
	if s, ok := v.(string); ok && s != "0" {
		d, err := units.ParseDuration(s)
		must(err)
		return d
	}
	return time.Duration(integer(v)) * time.Second
}
