package released

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Path returns the path of one of the release's files in testdata/stored.
func (r *Release) Path(name string) string {
	return filepath.Join(repoRoot, "testdata/stored", r.Version, name)
}

// Read returns the text of one of the release's files.
func (r *Release) Read(t testing.TB, name string) string {
	t.Helper()
	return readFile(t, r.Path(name))
}

// ShouldRecord reports whether the test must have the release write a file. No flag replaces a file that exists.
func (r *Release) ShouldRecord(name string) bool {
	_, err := os.Stat(r.Path(name))
	return *Pin && r == Last && err != nil
}

// Write creates one of the release's files.
func (r *Release) Write(t testing.TB, name, text string) {
	t.Helper()
	writeFile(t, r.Path(name), text)
}

// CheckStored fails the test for each line of the release's file that is missing from facts. Such a file says what the
// release itself has made of its data, so -update leaves it alone.
func (r *Release) CheckStored(t testing.TB, name string, facts []string) {
	t.Helper()
	if r.ShouldRecord(name) {
		writeFacts(t, r.Path(name), facts)
		return
	}

	for _, line := range lines(r.Read(t, name)) {
		if !slices.Contains(facts, line) {
			t.Errorf("%s: removed or changed since %s: %s", name, r.Version, line)
		}
	}
}
