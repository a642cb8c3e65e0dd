package rawjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// AppendText appends s as the contents of a JSON string, without the quotes. It escapes only the characters that JSON
// requires. Invalid UTF-8 becomes U+FFFD, so the result is valid for any s.
func AppendText(dst []byte, s string) []byte {
	const digits = "0123456789abcdef"
	start := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= utf8.RuneSelf {
			r, size := utf8.DecodeRuneInString(s[i:])
			if r == utf8.RuneError && size == 1 {
				dst = append(append(dst, s[start:i]...), "\ufffd"...)
				start = i + 1
			}
			i += size
			continue
		}
		if c >= 0x20 && c != '"' && c != '\\' {
			i++
			continue
		}

		dst = append(dst, s[start:i]...)
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, `\n`...)
		case '\r':
			dst = append(dst, `\r`...)
		case '\t':
			dst = append(dst, `\t`...)
		default:
			dst = append(dst, '\\', 'u', '0', '0', digits[c>>4], digits[c&15])
		}
		i++
		start = i
	}
	return append(dst, s[start:]...)
}

// AppendField appends name verbatim, followed by s as a JSON string. name must include its own quotes, comma and colon.
func AppendField(dst []byte, name, s string) []byte {
	dst = append(append(dst, name...), '"')
	return append(AppendText(dst, s), '"')
}

// AppendNumber is like AppendField but appends a number.
func AppendNumber(dst []byte, name string, n int64) []byte {
	return strconv.AppendInt(append(dst, name...), n, 10)
}

// AppendString appends s as a JSON string.
func AppendString(dst []byte, s string) []byte { return AppendField(dst, "", s) }

// AppendBool is like AppendField but appends true or false.
func AppendBool(dst []byte, name string, v bool) []byte {
	if v {
		return append(append(dst, name...), "true"...)
	}
	return append(append(dst, name...), "false"...)
}

// AppendList is like AppendField but appends an array. It calls one to append each element.
func AppendList[T any](dst []byte, name string, list []T, one func([]byte, T) []byte) []byte {
	dst = append(append(dst, name...), '[')
	for i, v := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = one(dst, v)
	}
	return append(dst, ']')
}

// AppendOptional is like AppendField, but omits the field if s is empty.
func AppendOptional(dst []byte, name, s string) []byte {
	if s == "" {
		return dst
	}
	return AppendField(dst, name, s)
}

// AppendNonzero is like AppendNumber, but omits the field if n is 0.
func AppendNonzero(dst []byte, before string, n int64) []byte {
	if n == 0 {
		return dst
	}
	return AppendNumber(dst, before, n)
}

// AppendPrintable appends v to b as JSON. Unlike json.Marshal, it does not escape HTML characters. It does escape DEL,
// bidirectional controls and the C1 controls (U+0080 to U+009F), some of which start a terminal escape sequence just as
// ESC [ does.
func AppendPrintable(b []byte, v any) []byte {
	w := bytes.NewBuffer(nil)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		panic(err) // callers pass only strings, numbers and structs of them, which always encode
	}

	for _, r := range string(w.Bytes()[:w.Len()-1]) { // omit Encode's newline; the output is always valid UTF-8
		if r >= 0x7f && r < 0xa0 || unicode.Is(unicode.Bidi_Control, r) {
			b = fmt.Appendf(b, `\u%04x`, r)
		} else {
			b = utf8.AppendRune(b, r)
		}
	}
	return b
}

// JoinLines replaces each CR and LF in value with a space, in place. This keeps the meaning, because JSON allows line
// breaks only between tokens.
func JoinLines(value []byte) {
	if bytes.IndexByte(value, '\n') < 0 && bytes.IndexByte(value, '\r') < 0 { // far faster than the loop
		return
	}

	for i, c := range value {
		if c == '\n' || c == '\r' {
			value[i] = ' '
		}
	}
}
