package adminapi

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzListCursor(f *testing.F) {
	f.Add(position{Tenant: "t", Name: "r", Number: 1}.cursor("list"), int64(9007199254740993))
	f.Add("", int64(-1))
	f.Fuzz(func(t *testing.T, text string, n int64) {
		if p, ok := parseCursor(text, "list"); ok && (p.Number < 0 || p.cursor("list") != text) {
			t.Errorf("%q is accepted as %+v", text, p)
		}
		want := position{Name: text, Number: max(n, 0), US: n}
		if got, ok := parseCursor(want.cursor("list"), "list"); utf8.ValidString(text) && (!ok || got != want) {
			t.Errorf("%+v comes back as %+v, %t", want, got, ok)
		}
		if _, ok := parseCursor(want.cursor("list"), "lisp"); ok {
			t.Errorf("%+v is accepted in another list", want)
		}
	})
}

// This also covers query.ParseTailCursor. An accepted ID is sent back in a frame, so it must not be able to end a line.
func FuzzActivityID(f *testing.F) {
	const valid = "01JB8ZQ4T6M2X9K7R3V5N0WDHE-1-7fffffffffffffff-0-0.ffffffff"
	if _, ok := parseActivityID(valid); !ok {
		f.Fatalf("%s is refused", valid)
	}
	for _, seed := range []string{valid, "-0-0-0-0.0", "-0--1-0-0.0", "-0-8000000000000000-0-0.0", "-0-0-0-0.0\n", "."} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if id, ok := parseActivityID(text); ok && (id.String() != text || strings.Count(text, "-") != 4 || strings.ContainsAny(text, "\r\n\x00 ")) {
			t.Errorf("%q is accepted as %v", text, id)
		}
	})
}
