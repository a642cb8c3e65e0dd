package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"postrider/internal/test/bintest"
	"postrider/internal/test/released"
)

const repoRoot = "../../.."

// sourceDir returns the module under test: this one, or with -pin the last release's.
func sourceDir(t testing.TB) string {
	t.Helper()
	if *released.Pin {
		return last.Extract(t)
	}
	bintest.TrackSource(t)
	return repoRoot
}

// facts collects the lines for released.CheckPin.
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
