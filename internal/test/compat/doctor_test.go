package compat

import (
	"strings"
	"testing"
)

// Version 0.1.0 stored no retention settings, and kept shipped records for 7 days by default.
func TestDoctorAssumesTheDefaultRetentionOfAVersion3Node(t *testing.T) {
	t.Parallel()
	b := v010.loadFixtures(t)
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
