package glob

import (
	"strings"
	"testing"
)

func FuzzMatch(f *testing.F) {
	f.Add("files.[!a-c]?*", "files.read/all")
	f.Add("[", "[")
	f.Add("a/b", "a/b")

	f.Fuzz(func(t *testing.T, pattern, name string) {
		if !Match([]string{pattern, "*"}, name) {
			t.Fatalf("%q escapes * after the pattern %q", name, pattern)
		}

		isLiteral := !strings.ContainsAny(pattern, `*?[\`) && !strings.Contains(pattern+name, "\x00")
		if got := Match([]string{pattern}, name); Check(pattern) == nil && isLiteral && got != (pattern == name) {
			t.Fatalf("Match(%q, %q) = %t", pattern, name, got)
		}
	})
}
