package secret

import (
	"bytes"
	"testing"
)

func FuzzLine(f *testing.F) {
	for _, seed := range []string{"\n \r\n pass word \r\n\t", " \n"} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, file []byte) {
		line := trimBlankLines(file)
		keepsText := bytes.Equal(bytes.TrimSpace(line), bytes.TrimSpace(file))
		if !keepsText || !bytes.Equal(line, bytes.Trim(line, "\r\n")) {
			t.Fatalf("%q was trimmed to %q", file, line)
		}
	})
}
