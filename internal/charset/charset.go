// Package charset converts the text of files and requests to UTF-8. It never guesses a charset.
package charset

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The byte order marks (BOMs).
const (
	BOMUTF8    = "\xef\xbb\xbf"
	BOMUTF16LE = "\xff\xfe"
	BOMUTF16BE = "\xfe\xff"

	bomUTF32LE = "\xff\xfe\x00\x00"
)

var (
	errUTF32   = errors.New("the text is in UTF-32")
	errInvalid = errors.New("the text is not valid in the charset that it declares, or contains U+FFFD")
)

// Decode converts b to UTF-8 by its BOM, which it removes, or else from the declared encoding. Without either, which is
// encoding.Nop, b is taken for UTF-8. UTF-8 is neither copied nor validated, because a password may be any bytes.
func Decode(b []byte, declared encoding.Encoding) ([]byte, error) {
	switch {
	case hasPrefix(b, BOMUTF8):
		return b[len(BOMUTF8):], nil
	case hasPrefix(b, bomUTF32LE): // it starts like UTF-16
		return nil, errUTF32
	case declared == encoding.Nop && !HasBOM(b):
		return b, nil
	}

	text, _, err := transform.Bytes(unicode.BOMOverride(declared.NewDecoder()), b)
	if err != nil {
		return nil, err
	}
	if bytes.ContainsRune(text, utf8.RuneError) { // the decoders replace invalid bytes without an error
		return nil, errInvalid
	}
	return text, nil
}

// HasBOM reports whether b starts with the BOM of UTF-8 or UTF-16.
func HasBOM(b []byte) bool {
	return hasPrefix(b, BOMUTF8) || hasPrefix(b, BOMUTF16LE) || hasPrefix(b, BOMUTF16BE)
}

func hasPrefix(b []byte, prefix string) bool { return bytes.HasPrefix(b, []byte(prefix)) }
