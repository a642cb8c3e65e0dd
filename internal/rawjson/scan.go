package rawjson

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
)

// MaxDepth is the maximum nesting depth of arrays and objects, the same as in encoding/json. The limit applies to a
// record's data alone, not counting the envelope. Otherwise data that was accepted at the limit could not be parsed
// once it was wrapped. See TestDataSurvives.
const MaxDepth = 10_000

// ErrTooDeep reports a value that exceeds MaxDepth.
var ErrTooDeep = fmt.Errorf("nests deeper than %d", MaxDepth)

var errTruncated = errors.New("unexpected end of JSON")

// Valid reports whether b is valid JSON. It is equivalent to json.Valid but several times faster. It does not validate
// UTF-8.
func Valid(b []byte) bool {
	end, err := SkipValue(b, 0)
	return err == nil && SkipSpace(b, end) == len(b)
}

// SkipValue returns the index after the JSON value that starts at b[i]. It accepts exactly the values that json.Valid
// accepts (see FuzzSkipValue). It does not validate UTF-8.
func SkipValue(b []byte, i int) (int, error) { return skipValue(b, i, MaxDepth) }

// SkipEnvelope is like SkipValue, but allows one more level, for an object whose members may each reach MaxDepth.
func SkipEnvelope(b []byte, i int) (int, error) { return skipValue(b, i, MaxDepth+1) }

func skipValue(b []byte, i, maxDepth int) (int, error) {
	var buf [64]byte
	open := buf[:0] // the closing byte of each array and object that is open
	var err error
	for {
		i = SkipSpace(b, i)
		if i >= len(b) {
			return 0, errTruncated
		}

		switch c := b[i]; c {
		case '{', '[':
			if len(open) == maxDepth {
				return 0, ErrTooDeep
			}
			open = append(open, c+2) // in ASCII, '}' is '{'+2 and ']' is '['+2
			i = SkipSpace(b, i+1)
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
			i, _, err = SkipString(b, i)
		case '-', '0', '1', '2', '3', '4', '5', '6', '7', '8', '9':
			i, err = skipNumber(b, i)
		case 't':
			i, err = SkipLiteral(b, i, "true")
		case 'f':
			i, err = SkipLiteral(b, i, "false")
		case 'n':
			i, err = SkipLiteral(b, i, "null")
		default:
			err = Unexpected(b, i)
		}
		if err != nil {
			return 0, err
		}

		for { // after a value
			if len(open) == 0 {
				return i, nil
			}
			i = SkipSpace(b, i)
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
				return 0, Unexpected(b, i)
			}
			i++
			if end == '}' {
				if i, err = skipName(b, SkipSpace(b, i)); err != nil {
					return 0, err
				}
			}
			break
		}
	}
}

// FirstMember returns the index of the first member of the object that b holds. more is false if the object is empty.
func FirstMember(b []byte) (i int, more bool, err error) {
	i = SkipSpace(b, 0)
	if i >= len(b) || b[i] != '{' {
		return 0, false, errors.New("not a JSON object")
	}
	if i = SkipSpace(b, i+1); i < len(b) && b[i] == '}' {
		return NextMember(b, i)
	}
	return i, true, nil
}

// NextMember returns the index of the member after the one that ends at index end. If there is none, more is false, and
// only white space may follow the object.
func NextMember(b []byte, end int) (i int, more bool, err error) {
	switch i = SkipSpace(b, end); {
	case i < len(b) && b[i] == ',':
		return SkipSpace(b, i+1), true, nil
	case i >= len(b) || b[i] != '}':
		return 0, false, Unexpected(b, i)
	}
	if i = SkipSpace(b, i+1); i < len(b) {
		return 0, false, fmt.Errorf("trailing data after the JSON object: %w", Unexpected(b, i))
	}
	return i, false, nil
}

// skipName returns the index after the name at b[i] and its colon.
func skipName(b []byte, i int) (int, error) {
	i, _, err := SkipString(b, i)
	if err != nil {
		return 0, err
	}
	return SkipColon(b, i)
}

// SkipColon returns the index after the colon at b[i], which white space may precede.
func SkipColon(b []byte, i int) (int, error) {
	i = SkipSpace(b, i)
	if i >= len(b) {
		return 0, errTruncated
	}
	if b[i] != ':' {
		return 0, Unexpected(b, i)
	}
	return i + 1, nil
}

// SkipString returns the index after the string at b[i], and whether it has escapes.
func SkipString(b []byte, i int) (end int, escaped bool, err error) {
	if i >= len(b) {
		return 0, false, errTruncated
	}
	if b[i] != '"' {
		return 0, false, Unexpected(b, i)
	}

	for i++; i < len(b); i++ {
		i = skipPlain(b, i)
		c := b[i]
		if c == '"' {
			return i + 1, escaped, nil
		}
		if c < 0x20 {
			return 0, false, Unexpected(b, i)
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
				return 0, false, Unexpected(b, i)
			}
			i += 4
		default:
			return 0, false, Unexpected(b, i)
		}
	}
	return 0, false, errTruncated
}

// skipPlain advances to the next quote, backslash or control character, eight bytes at a time. It stops early near the end
// of b, so the result is an index of b if i is.
func skipPlain(b []byte, i int) int {
	const ones, tops = 0x0101010101010101, 0x8080808080808080
	for ; i+8 < len(b); i += 8 {
		// A subtraction sets the top bit of the first byte that is too small for it. &^ excludes bytes outside ASCII.
		w := binary.LittleEndian.Uint64(b[i:])
		if found := ((w - ones*' ') | (w ^ ones*'"' - ones) | (w ^ ones*'\\' - ones)) &^ w & tops; found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	return i
}

func skipNumber(b []byte, i int) (int, error) {
	if b[i] == '-' {
		i++
	}
	start := i
	i = skipDigits(b, i)
	if i == start || b[start] == '0' && i > start+1 {
		return 0, Unexpected(b, start)
	}

	if i < len(b) && b[i] == '.' {
		start = i + 1
		if i = skipDigits(b, start); i == start {
			return 0, Unexpected(b, start)
		}
	}

	if i < len(b) && (b[i] == 'e' || b[i] == 'E') {
		i++
		if i < len(b) && (b[i] == '+' || b[i] == '-') {
			i++
		}
		start = i
		if i = skipDigits(b, start); i == start {
			return 0, Unexpected(b, start)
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

// SkipLiteral returns the index after word, which must start at b[i].
func SkipLiteral(b []byte, i int, word string) (int, error) {
	if len(b)-i < len(word) || string(b[i:i+len(word)]) != word {
		return 0, Unexpected(b, i)
	}
	return i + len(word), nil
}

// SkipSpace returns the first index from i on that is not white space, or len(b).
func SkipSpace(b []byte, i int) int {
	for i < len(b) && IsSpace(b[i]) {
		i++
	}
	return i
}

// IsSpace reports whether c is white space in JSON.
func IsSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

// Unexpected returns the syntax error for b[i], or for truncated JSON if i is past the end.
func Unexpected(b []byte, i int) error {
	if i >= len(b) {
		return errTruncated
	}
	return fmt.Errorf("unexpected %q at byte %d", b[i], i)
}

// TrimSpace removes leading and trailing JSON whitespace, which is not part of a record's data.
func TrimSpace(b []byte) []byte {
	for len(b) > 0 && IsSpace(b[0]) {
		b = b[1:]
	}
	for len(b) > 0 && IsSpace(b[len(b)-1]) {
		b = b[:len(b)-1]
	}
	return b
}

// Depth returns the nesting depth of a JSON value that SkipValue has accepted.
func Depth(b []byte) (deepest int) {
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
