package compat

import (
	"path/filepath"
	"testing"
)

// The codecs' own tests check that they write and read the files in testdata/wire, but can also rewrite them. A released
// sample must stay as it is, so a new field needs a new sample.
func TestPinWireSamples(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(filepath.Join(sourceDir(t), "testdata/wire/*.json"))
	must(t, err)
	var f facts
	for _, file := range files {
		f.add("%s %s", filepath.Base(file), readFile(t, file))
	}
	checkPins(t, "wire.txt", f)
}
