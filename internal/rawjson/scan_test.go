package rawjson

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// The scanner accepts the same inputs as encoding/json.
func FuzzSkipValue(f *testing.F) {
	files, err := filepath.Glob("../../testdata/wire/*.json")
	if err != nil || len(files) == 0 {
		f.Fatal("no golden files", err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}

	for _, s := range []string{`-0.1e+2`, `01`, `"\u12G4"`, `[1,]`, `{"a":1,}`, `[[],{}]`, "\t1 ", `tru`, `"` + "\x1f" + `"`, `1.`, `-`, `{"a"}`, `{,}`, `[`, ``, `"\u12`, `"\`, `"a`, `1e`, `1e+`, `{"a"`, `{"a":1`, `{"a":1,`, `{"a" 1}`, `[1 2]`, `"\"\\\/\b\f\n\r\t\uaBcD"`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		if valid := Valid(in); valid != json.Valid(in) {
			t.Fatalf("%q: accepted %v, encoding/json %v", in, valid, !valid)
		}
	})
}

func TestEveryByteAtEveryPlaceInAString(t *testing.T) {
	const text = `"abcdefgéhijklmnopq"`
	for i := range len(text) * 256 {
		in := []byte(text)
		in[i/256] = byte(i)
		if Valid(in) != json.Valid(in) {
			t.Fatalf("%q: accepted %v", in, Valid(in))
		}
	}
}
