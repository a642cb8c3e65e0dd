package glob

import "testing"

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		pattern, name string
		want          bool
	}{
		{"pay", "pay", true}, {"pay", "payroll", false}, {"*", "files.read", true}, {"files.*", "files.a/b", true},
		{"files.read_*", "files.write_file", false}, {"pa?", "pay", true}, {"[!p]*", "pay", false}, {"[!p]*", "refund", true}, {"a/*", "a/b/c", true},
	} {
		if got := Match([]string{"other", c.pattern}, c.name); got != c.want {
			t.Errorf("Match(%q, %q) = %t", c.pattern, c.name, got)
		}
	}
}

func TestMatchServer(t *testing.T) {
	for pattern, want := range map[string]bool{
		"*": true, "files.*": true, "files.read": true, "f*.write_*": true, "*write*": true, "fil*": true,
		"files": false, "files.": false, "file.*": false, "pay": false,
	} {
		if got := MatchServer(pattern, "files"); got != want {
			t.Errorf("MatchServer(%q) = %t", pattern, got)
		}
	}
}

func TestCheck(t *testing.T) {
	for pattern, valid := range map[string]bool{"pay": true, "a.[bc]*": true, "": false, "pay[": false, "a*b[": false, `pay\`: false, "{a,b}": false} {
		if err := Check(pattern); (err == nil) != valid {
			t.Errorf("Check(%q) = %v", pattern, err)
		}
	}
}
