package released

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// With these flags, the tests run a release in place of the current tree, and write its files.
var (
	Pin      = flag.String("pin", "", "rewrite the files in testdata/compat for this released `version`")
	Fixtures = flag.Bool("fixtures", false, "with -pin, also rewrite that release's databases")
)

// Path returns the path of one of the release's files in testdata/compat.
func (r *Release) Path(name string) string {
	return filepath.Join(repoRoot, "testdata/compat", r.Version, name)
}

// Read returns the text of one of the release's files.
func (r *Release) Read(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(r.Path(name))
	must(t, err)
	return string(text)
}

// Write replaces one of the release's files.
func (r *Release) Write(t testing.TB, name, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(r.Path(name)), 0o700))
	must(t, os.WriteFile(r.Path(name), []byte(text), 0o600))
}

// CheckPins fails the test for each line of the release's file that is missing from facts. If -pin names the release, it
// writes the file instead.
func (r *Release) CheckPins(t testing.TB, name string, facts []string) {
	t.Helper()
	facts = slices.Compact(slices.Sorted(slices.Values(facts)))
	if *Pin != "" {
		if *Pin == r.Version && !t.Failed() {
			r.Write(t, name, strings.Join(facts, "\n")+"\n")
		}
		return
	}

	for line := range strings.SplitSeq(strings.TrimSpace(r.Read(t, name)), "\n") {
		if _, ok := slices.BinarySearch(facts, line); !ok {
			t.Errorf("removed or changed since %s: %s", r.Version, line)
		}
	}
}
