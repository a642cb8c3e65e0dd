package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/bintest"
	"postrider/internal/test/released"
)

const repoRoot = "../../.."

var pin = released.Pin

// sourceDir returns the module under test: this one, or with -pin that release's.
func sourceDir(t testing.TB) string {
	t.Helper()
	if *pin != "" {
		return pinned(t).Extract(t)
	}
	bintest.TrackSource(t)
	return repoRoot
}

// pinned returns the release that -pin names.
func pinned(t testing.TB) *release {
	t.Helper()
	i := slices.IndexFunc(releases, func(r *release) bool { return r.Version == *pin })
	if i < 0 {
		t.Fatalf("-pin %s: no such release", *pin)
	}
	return releases[i]
}

// releaseSet is the releases that have a feature.
type releaseSet []*release

// since returns first and all later releases. It skips the test if -pin names an earlier one.
func since(t *testing.T, first *release) releaseSet {
	t.Helper()
	set := releases[slices.Index(releases, first):]
	if *pin != "" && !slices.Contains(set, pinned(t)) {
		t.Skipf("new in %s", first.Version)
	}
	return set
}

func (set releaseSet) checkPins(t *testing.T, name string, facts []string) {
	t.Helper()
	for _, r := range set {
		r.CheckPins(t, name, facts)
	}
}

// checkPins compares facts with every release's file of this name.
func checkPins(t *testing.T, name string, facts []string) {
	t.Helper()
	releaseSet(releases).checkPins(t, name, facts)
}

// facts collects the lines for checkPins.
type facts []string

func (f *facts) add(format string, args ...any) {
	*f = append(*f, strings.TrimSpace(fmt.Sprintf(format, args...)))
}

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
			if key != "late_ms" { // absent from a prompt step; TestLateTimerHasItsLateness covers it
				f.addValue(path+"."+key, value)
			}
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

func writeFile(t testing.TB, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(text), 0o600))
}
