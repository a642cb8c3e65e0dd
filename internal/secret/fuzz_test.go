package secret

import (
	"bytes"
	"testing"
	"unicode/utf8"
)

func FuzzLine(f *testing.F) {
	for _, seed := range []string{"\n \r\n pass word \r\n\t", " \n", bomUTF16LE + "a\x00\n\x00", bomUTF16BE + "\xd8\x00"} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, file []byte) {
		if order := utf16Order(file); order != nil && !utf8.Valid(DecodeUTF16(file, order)) {
			t.Fatalf("%q was not converted to UTF-8", file)
		}

		line := trimBlankLines(file)
		keepsText := bytes.Equal(bytes.TrimSpace(line), bytes.TrimSpace(file))
		if !keepsText || !bytes.Equal(line, bytes.Trim(line, "\r\n")) {
			t.Fatalf("%q was trimmed to %q", file, line)
		}
	})
}
