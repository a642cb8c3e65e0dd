package rawjson

import (
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

// SurrogateError is the code of an unpaired UTF-16 surrogate in a string.
type SurrogateError rune

func (SurrogateError) Error() string { return "contains an unpaired surrogate" }

// Unescape decodes the escapes in the contents of a string that SkipString has accepted. An unpaired surrogate is a
// SurrogateError, because replacing it with U+FFFD would make different strings equal.
func Unescape(b []byte) ([]byte, error) {
	out := make([]byte, 0, len(b))
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' {
			out = append(out, b[i])
			continue
		}

		i++
		switch c := b[i]; c {
		case 'b':
			out = append(out, '\b')
		case 'f':
			out = append(out, '\f')
		case 'n':
			out = append(out, '\n')
		case 'r':
			out = append(out, '\r')
		case 't':
			out = append(out, '\t')
		case 'u':
			r, _ := hex4(b, i+1)
			i += 4
			if utf16.IsSurrogate(r) {
				var low rune
				if i+2 < len(b) && b[i+1] == '\\' && b[i+2] == 'u' {
					low, _ = hex4(b, i+3)
				}
				pair := utf16.DecodeRune(r, low)
				if pair == utf8.RuneError {
					return nil, SurrogateError(r)
				}
				r = pair
				i += 6
			}
			out = utf8.AppendRune(out, r)
		default:
			out = append(out, c)
		}
	}
	return out, nil
}

func hex4(b []byte, i int) (rune, bool) {
	if len(b)-i < 4 {
		return 0, false
	}

	var r rune
	for _, c := range b[i : i+4] {
		switch {
		case '0' <= c && c <= '9':
			c -= '0'
		case 'a' <= c && c <= 'f':
			c -= 'a' - 10
		case 'A' <= c && c <= 'F':
			c -= 'A' - 10
		default:
			return 0, false
		}
		r = r<<4 | rune(c)
	}
	return r, true
}

// ParseDecimal parses a decimal number that has no sign and no leading zeros.
func ParseDecimal(b []byte) (int64, bool) {
	if len(b) == 0 || len(b) > 19 || b[0] == '0' && len(b) > 1 {
		return 0, false
	}
	var n uint64
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + uint64(c-'0')
	}
	return int64(n), n <= 1<<63-1
}

// StringAt returns the unescaped text of the string at b[i], and the index after it. On success, text is never nil.
func StringAt(b []byte, i int) (text []byte, end int, err error) {
	if i < len(b) && b[i] != '"' {
		return nil, 0, fmt.Errorf("not a string: %w", Unexpected(b, i))
	}
	end, escaped, err := SkipString(b, i)
	if err != nil {
		return nil, 0, err
	}
	text = b[i+1 : end-1]
	if escaped {
		text, err = Unescape(text)
	}
	return text, end, err
}
