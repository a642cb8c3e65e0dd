package cmdkit

import (
	"testing"
)

func TestEscapeRemovesTerminalControlCodes(t *testing.T) {
	for in, want := range map[string]string{
		"plain, größer, 日本 😀":  "plain, größer, 日本 😀",
		"a\x1b[2Jb\r\nc\td":    `a\x1b[2Jb\r\nc\td`,
		"\u009b31m\x7f\x00":    `\u009b31m\x7f\x00`,
		"\u202egnp.exe\u2066":  `\u202egnp.exe\u2066`,
		"broken \xff\xc3 text": `broken \xff\xc3 text`,
		"kept \ufffd":          "kept \ufffd",
		`{"a": "\u001b"}`:      `{"a": "\u001b"}`,
		"line\u2028separators": `line\u2028separators`,
		"":                     "",
	} {
		if got := Escape(in); got != want {
			t.Errorf("Escape(%q) = %q, want %q", in, got, want)
		}
	}
}
