package charset

import (
	"errors"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
)

func TestDecode(t *testing.T) {
	for _, c := range []struct {
		declared encoding.Encoding
		in, want string
		err      error
	}{
		{encoding.Nop, "", "", nil},
		{encoding.Nop, "ä\ufffd\xff\x00", "ä\ufffd\xff\x00", nil},
		{encoding.Nop, BOMUTF8 + "ä\ufffd", "ä\ufffd", nil},
		{encoding.Nop, BOMUTF16LE, "", nil},
		{encoding.Nop, BOMUTF16LE + "\xe4\x00\x3d\xd8\x00\xde", "ä😀", nil},
		{encoding.Nop, BOMUTF16BE + "\x00\xe4", "ä", nil},
		{charmap.KOI8R, "\xc4\xc1", "да", nil},
		{charmap.KOI8R, BOMUTF8 + "да", "да", nil},
		{charmap.KOI8R, BOMUTF16LE + "\xe4\x00", "ä", nil},

		{encoding.Nop, BOMUTF16LE + "a\x00b", "", errInvalid},
		{encoding.Nop, BOMUTF16LE + "\x3d\xd8a\x00", "", errInvalid},
		{japanese.ShiftJIS, "a\x89", "", errInvalid},
		{encoding.Nop, bomUTF32LE + "a\x00\x00\x00", "", errUTF32},
	} {
		if got, err := Decode([]byte(c.in), c.declared); string(got) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%q: got %q, %v; want %q, %v", c.in, got, err, c.want, c.err)
		}
	}
}
