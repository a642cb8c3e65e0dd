package record

import (
	"errors"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

// maxDepth is the maximum nesting depth of arrays and objects, the same as in encoding/json. The limit applies to a record's
// data alone, not counting the envelope. Otherwise data that was accepted at the limit could not be parsed once it was
// wrapped. See TestDataSurvives.
const maxDepth = 10_000

var (
	errTruncated = errors.New("unexpected end of JSON")
	errTooDeep   = fmt.Errorf("nests deeper than %d", maxDepth)
)

// IsJSON reports whether b is valid JSON. It is equivalent to json.Valid but several times faster. It does not validate UTF-8.
func IsJSON(b []byte) bool {
	end, err := skipValue(b, 0)
	return err == nil && skipSpace(b, end) == len(b)
}

// skipValue returns the index after the JSON value that starts at b[i]. It accepts exactly the values that json.Valid
// accepts (see FuzzSkipValue). It does not validate UTF-8.
func skipValue(b []byte, i int) (int, error) {
	var buf [64]byte
	open := buf[:0] // the closing byte of each array and object that is open
	var err error
	for {
		i = skipSpace(b, i)
		if i >= len(b) {
			return 0, errTruncated
		}
		switch c := b[i]; c {
		case '{', '[':
			if len(open) == maxDepth {
				return 0, errTooDeep
			}
			open = append(open, c+2) // in ASCII, '}' is '{'+2 and ']' is '['+2
			i = skipSpace(b, i+1)
			if i < len(b) && b[i] == c+2 {
				open = open[:len(open)-1]
				i++
				break
			}
			if c == '{' {
				i, err = skipName(b, i)
			}
			if err != nil {
				return 0, err
			}
			continue
		case '"':
			i, _, err = skipString(b, i)
		case '-', '0', '1', '2', '3', '4', '5', '6', '7', '8', '9':
			i, err = skipNumber(b, i)
		case 't':
			i, err = skipLiteral(b, i, "true")
		case 'f':
			i, err = skipLiteral(b, i, "false")
		case 'n':
			i, err = skipLiteral(b, i, "null")
		default:
			err = unexpected(b, i)
		}
		if err != nil {
			return 0, err
		}
		for { // after a value
			if len(open) == 0 {
				return i, nil
			}
			i = skipSpace(b, i)
			if i >= len(b) {
				return 0, errTruncated
			}
			end := open[len(open)-1]
			if b[i] == end {
				open = open[:len(open)-1]
				i++
				continue
			}
			if b[i] != ',' {
				return 0, unexpected(b, i)
			}
			i++
			if end == '}' {
				if i, err = skipName(b, skipSpace(b, i)); err != nil {
					return 0, err
				}
			}
			break
		}
	}
}

// firstMember returns the index of the first member of the object that b holds. more is false if the object is empty.
func firstMember(b []byte) (i int, more bool, err error) {
	i = skipSpace(b, 0)
	if i >= len(b) || b[i] != '{' {
		return 0, false, errors.New("not a JSON object")
	}
	if i = skipSpace(b, i+1); i < len(b) && b[i] == '}' {
		return nextMember(b, i)
	}
	return i, true, nil
}

// nextMember returns the index of the member after the one that ends at index end. If there is none, more is false, and only
// white space may follow the object.
func nextMember(b []byte, end int) (i int, more bool, err error) {
	switch i = skipSpace(b, end); {
	case i < len(b) && b[i] == ',':
		return skipSpace(b, i+1), true, nil
	case i >= len(b) || b[i] != '}':
		return 0, false, unexpected(b, i)
	}
	if i = skipSpace(b, i+1); i < len(b) {
		return 0, false, fmt.Errorf("trailing data after the JSON object: %w", unexpected(b, i))
	}
	return i, false, nil
}

// skipName returns the index after the name at b[i] and its colon.
func skipName(b []byte, i int) (int, error) {
	i, _, err := skipString(b, i)
	if err != nil {
		return 0, err
	}
	return skipColon(b, i)
}

func skipColon(b []byte, i int) (int, error) {
	i = skipSpace(b, i)
	if i >= len(b) {
		return 0, errTruncated
	}
	if b[i] != ':' {
		return 0, unexpected(b, i)
	}
	return i + 1, nil
}

// skipString returns the index after the string at b[i], and whether it has escapes.
func skipString(b []byte, i int) (end int, escaped bool, err error) {
	if i >= len(b) {
		return 0, false, errTruncated
	}
	if b[i] != '"' {
		return 0, false, unexpected(b, i)
	}
	for i++; i < len(b); i++ {
		c := b[i]
		if c == '"' {
			return i + 1, escaped, nil
		}
		if c < 0x20 {
			return 0, false, unexpected(b, i)
		}
		if c != '\\' {
			continue
		}
		escaped = true
		i++
		if i >= len(b) {
			break
		}
		switch b[i] {
		case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		case 'u':
			if _, ok := hex4(b, i+1); !ok {
				return 0, false, unexpected(b, i)
			}
			i += 4
		default:
			return 0, false, unexpected(b, i)
		}
	}
	return 0, false, errTruncated
}

func skipNumber(b []byte, i int) (int, error) {
	if b[i] == '-' {
		i++
	}
	start := i
	i = skipDigits(b, i)
	if i == start || b[start] == '0' && i > start+1 {
		return 0, unexpected(b, start)
	}
	if i < len(b) && b[i] == '.' {
		start = i + 1
		if i = skipDigits(b, start); i == start {
			return 0, unexpected(b, start)
		}
	}
	if i < len(b) && (b[i] == 'e' || b[i] == 'E') {
		i++
		if i < len(b) && (b[i] == '+' || b[i] == '-') {
			i++
		}
		start = i
		if i = skipDigits(b, start); i == start {
			return 0, unexpected(b, start)
		}
	}
	return i, nil
}

func skipDigits(b []byte, i int) int {
	for i < len(b) && '0' <= b[i] && b[i] <= '9' {
		i++
	}
	return i
}

func skipLiteral(b []byte, i int, word string) (int, error) {
	if len(b)-i < len(word) || string(b[i:i+len(word)]) != word {
		return 0, unexpected(b, i)
	}
	return i + len(word), nil
}

func skipSpace(b []byte, i int) int {
	for i < len(b) && isSpace(b[i]) {
		i++
	}
	return i
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

func unexpected(b []byte, i int) error {
	if i >= len(b) {
		return errTruncated
	}
	return fmt.Errorf("unexpected %q at byte %d", b[i], i)
}

// trimSpace removes leading and trailing JSON whitespace, which is not part of a record's data.
func trimSpace(b []byte) []byte {
	for len(b) > 0 && isSpace(b[0]) {
		b = b[1:]
	}
	for len(b) > 0 && isSpace(b[len(b)-1]) {
		b = b[:len(b)-1]
	}
	return b
}

// unescape decodes the escapes in the contents of a string that skipString has accepted. An unpaired surrogate is an error,
// because replacing it with U+FFFD would make different strings equal.
func unescape(b []byte) ([]byte, error) {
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
				if r = utf16.DecodeRune(r, low); r == utf8.RuneError {
					return nil, errors.New("contains an unpaired surrogate")
				}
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

// parseDecimal parses a decimal number that has no sign and no leading zeros.
func parseDecimal(b []byte) (int64, bool) {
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

// depth returns the nesting depth of a JSON value that skipValue has accepted.
func depth(b []byte) (deepest int) {
	open, inString := 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '{', c == '[':
			open++
			deepest = max(deepest, open)
		case c == '}', c == ']':
			open--
		}
	}
	return deepest
}

// stringAt returns the unescaped text of the string at b[i], and the index after it. On success, text is never nil.
func stringAt(b []byte, i int) (text []byte, end int, err error) {
	if i < len(b) && b[i] != '"' {
		return nil, 0, fmt.Errorf("not a string: %w", unexpected(b, i))
	}
	end, escaped, err := skipString(b, i)
	if err != nil {
		return nil, 0, err
	}
	text = b[i+1 : end-1]
	if escaped {
		text, err = unescape(text)
	}
	return text, end, err
}
