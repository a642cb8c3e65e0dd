package postbody

import (
	"bytes"
	"regexp"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	utf16LE = "utf-16le"
	utf16BE = "utf-16be"
)

var (
	wideLabel      = regexp.MustCompile(`(?i)^(utf.?(16|32)|ucs.?[24]|iso-10646-ucs|(cs)?unicode(fffe|feff)?$)`)
	unorderedLabel = regexp.MustCompile(`(?i)^(utf.?16|ucs.?2)$`)
	utf32Label     = regexp.MustCompile(`(?i)^(utf.?32|ucs.?4)`)
)

// isWide reports whether a charset has several bytes for an ASCII character.
func isWide(charset string) bool { return wideLabel.MatchString(charset) }

// cutMark removes a byte order mark, and returns its charset.
func cutMark(b []byte) (rest []byte, charset string) {
	for _, m := range [][2]string{
		{"\xff\xfe\x00\x00", "utf-32"}, {"\x00\x00\xfe\xff", "utf-32"},
		{"\xff\xfe", utf16LE}, {"\xfe\xff", utf16BE}, {"\ufeff", "utf-8"},
	} {
		if rest, ok := bytes.CutPrefix(b, []byte(m[0])); ok {
			return rest, m[1]
		}
	}
	return b, ""
}

// charsetOf returns the charset of b's byte order mark, or else the declared one. Senders differ in the byte order that
// they mean by plain UTF-16, so the position of the NULs decides.
func charsetOf(b []byte, declared string) string {
	if _, marked := cutMark(b); marked != "" {
		return marked
	}
	if !unorderedLabel.MatchString(declared) {
		return declared
	}

	if nuls := countNULs(b); nuls[0] > nuls[1] {
		return utf16BE
	}
	return utf16LE
}

// countNULs returns the number of NULs at even and at odd offsets.
func countNULs(b []byte) (nuls [2]int) {
	for i, c := range b {
		if c == 0 {
			nuls[i%2]++
		}
	}
	return nuls
}

// sniffUTF16 returns the charset of b if it is Latin text of at least minChars characters in UTF-16.
func sniffUTF16(b []byte, minChars int) string {
	if len(b) < 2*minChars || len(b)%2 != 0 || bytes.ContainsFunc(b, func(r rune) bool { return r != 0 && isControl(r) }) {
		return ""
	}

	switch countNULs(b) {
	case [2]int{0, len(b) / 2}:
		return utf16LE
	case [2]int{len(b) / 2, 0}:
		return utf16BE
	}
	return ""
}

func isControl(r rune) bool { return r < ' ' && r != '\t' && r != '\r' && r != '\n' }

// isPrintable reports whether b is UTF-8 without control characters, which text in UTF-16 rarely is.
func isPrintable(b []byte) bool { return utf8.Valid(b) && !bytes.ContainsFunc(b, isControl) }

// toUTF8 decodes b by its byte order mark, or else by charset. Without either, it returns b unchanged, valid or not.
func toUTF8(b []byte, charset string) ([]byte, error) {
	charset = charsetOf(b, charset)
	b, _ = cutMark(b)
	switch {
	case charset == "":
		return b, nil
	case utf32Label.MatchString(charset):
		return nil, ErrCharset
	}

	from, err := htmlindex.Get(charset)
	switch {
	case err != nil && utf8.Valid(b), from == unicode.UTF8:
		return b, nil
	case err != nil:
		return nil, ErrCharset
	case from == charmap.Windows1252: // also ISO-8859-1 and ASCII, which some libraries declare for any text
		return guessUTF8(b), nil
	}

	if text, ok := decode(b, from); ok {
		return text, nil
	}
	return nil, ErrCharset
}

// decode reports false if it had to replace invalid bytes.
func decode(b []byte, from encoding.Encoding) (text []byte, ok bool) {
	text, _, err := transform.Append(from.NewDecoder(), newUTF8Buffer(b), b)
	if err == nil && bytes.ContainsRune(text, utf8.RuneError) { // the sender may have written that character
		encoded, err := from.NewEncoder().Bytes(text)
		return text, err == nil && bytes.Equal(encoded, b)
	}
	return text, err == nil
}

// newUTF8Buffer returns room for b in UTF-8, where a byte outside ASCII may take three. A buffer that grew to that size
// would leave several times as much garbage.
func newUTF8Buffer(b []byte) []byte {
	size := len(b) + utf8.UTFMax
	for _, c := range b {
		if c >= utf8.RuneSelf {
			size += 2
		}
	}
	return make([]byte, 0, size)
}

// guessUTF8 reads text that is not UTF-8 as Windows-1252, like a browser. It loses no byte.
func guessUTF8(b []byte) []byte {
	if utf8.Valid(b) {
		return b
	}

	text := newUTF8Buffer(b)
	for _, c := range b {
		r := charmap.Windows1252.DecodeByte(c)
		if r == utf8.RuneError {
			r = rune(c)
		}
		text = utf8.AppendRune(text, r)
	}
	return text
}
