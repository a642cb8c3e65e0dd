package compat

import (
	"encoding/hex"
	"path/filepath"
	"testing"

	"postrider/internal/test/released"
)

// The codecs' own tests check that they write and read the files in testdata/wire, but can also rewrite them. A released
// sample must stay as it is, so a new field needs a new sample.
func TestPinWireSamples(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(filepath.Join(sourceDir(t), "testdata/wire/*"))
	must(t, err)
	var f facts
	for _, file := range files {
		sample := readFile(t, file)
		if filepath.Ext(file) != ".json" {
			sample = hex.EncodeToString([]byte(sample))
		}
		f.add("%s %s", filepath.Base(file), sample)
	}
	released.CheckPin(t, "wire.txt", f)
}
