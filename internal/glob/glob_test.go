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

func TestMistyped(t *testing.T) {
	known := []string{"pay", "refund", "Refund", "files.*"}
	for _, c := range []struct {
		pattern, name string
		want          bool
	}{
		{"Pay", "pay", true}, {"'pay'", "pay", true}, {`"pay`, "pay", true}, {`\"P*\"`, "pay", true}, {"“pay”", "pay", true},
		{"*Pay", "pay", true}, {"'[!A-Z]*'", "pay", true}, {"files.'write*'", "files.write_file", true},
		{"Files.*", "files.*", true}, {"files.Write", "files.write", true},
		{"pay", "pay", false}, {"Pay", "payroll", false}, {"Refund", "refund", false}, {"''", "pay", false},
		{"files.Write", "files.*", false}, {"Pay", "files.*", false},
	} {
		if got := Mistyped([]string{c.pattern}, known, c.name); (len(got) > 0) != c.want {
			t.Errorf("Mistyped(%q, %q) = %q", c.pattern, c.name, got)
		}
	}
}
