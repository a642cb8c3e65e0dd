package compat

import (
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const repoRoot = "../../.."

var pin = flag.String("pin", "", "rewrite the files in testdata/compat for this released `version`")

// sourceDir returns the module under test: this one, or the release with -pin.
//
// Go's test cache does not see the files that a child process such as go build reads. It does record the size and
// modification time of every file in a directory that the test lists, so listing them all prevents a stale pass.
func sourceDir(t testing.TB) string {
	t.Helper()
	must(t, filepath.WalkDir(repoRoot, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != repoRoot && strings.HasPrefix(d.Name(), ".") {
			return fs.SkipDir
		}
		return err
	}))
	if *pin == "" {
		return repoRoot
	}
	i := slices.IndexFunc(releases, func(r *release) bool { return r.version == *pin })
	if i < 0 {
		t.Fatalf("-pin %s: no such release", *pin)
	}
	return extract(t, releases[i].commit)
}

// checkPins compares facts with the file of this name of every release.
func checkPins(t *testing.T, name string, facts []string) {
	t.Helper()
	for _, r := range releases {
		r.checkPins(t, name, facts)
	}
}

// checkPins fails the test for each line of the release's file that is missing from facts.
func (r *release) checkPins(t *testing.T, name string, facts []string) {
	t.Helper()
	file := filepath.Join(repoRoot, "testdata/compat", r.version, name)
	facts = slices.Compact(slices.Sorted(slices.Values(facts)))
	if *pin != "" {
		if *pin == r.version {
			writeFile(t, file, strings.Join(facts, "\n")+"\n")
		}
		return
	}

	for line := range strings.SplitSeq(strings.TrimSpace(readFile(t, file)), "\n") {
		if _, ok := slices.BinarySearch(facts, line); !ok {
			t.Errorf("removed or changed since %s: %s", r.version, line)
		}
	}
}

// facts collects the lines for checkPins.
type facts []string

func (f *facts) add(format string, args ...any) { *f = append(*f, fmt.Sprintf(format, args...)) }

// addJSON adds the path and type of every value in a sequence of JSON documents.
func (f *facts) addJSON(t *testing.T, label, text string) {
	t.Helper()
	for d := json.NewDecoder(strings.NewReader(text)); d.More(); {
		var v any
		if err := d.Decode(&v); err != nil {
			t.Fatalf("%s: %v in %s", label, err, text)
		}
		f.addValue(label+": $", v)
	}
}

func (f *facts) addValue(path string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for _, key := range []string{"kind", "check", "name"} { // scripts select objects by these values
			if value, ok := v[key].(string); ok {
				path += "(" + value + ")"
			}
		}
		for key, value := range v {
			f.addValue(path+"."+key, value)
		}
	case []any:
		f.add("%s array", path)
		for _, value := range v {
			f.addValue(path+"[]", value)
		}
	case float64:
		f.add("%s number", path)
	case nil:
		f.add("%s null", path)
	default:
		f.add("%s %T", path, v)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t testing.TB, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text), 0o600))
}
