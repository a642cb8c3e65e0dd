package compat

import (
	"strings"
	"testing"
)

// The release stored no retention settings, and kept shipped records for 7 days by default.
func TestDoctorAssumesTheDefaultRetentionOfAVersion3Node(t *testing.T) {
	if *pin != "" { // -pin runs the tests against the released binary; CI never sets it
		t.Skip("the release has no growth check")
	}
	t.Parallel()
	b := loadFixtures(t)
	check := func(when string) {
		out := b.try(strings.Fields("doctor -o jsonl")).stdout
		if want := `"flags":["--keep-steps","--keep-for","--keep-finished","--keep-idle"`; !strings.Contains(out, want) {
			t.Errorf("%s, doctor does not print %s:\n%s", when, want, out)
		}
	}
	check("before the upgrade")
	b.upgrade()
	check("after the upgrade")
}
