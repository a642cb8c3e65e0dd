//go:build sdk

package sdktest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/schedule"
)

// vectors reads a file that the tests of both Sims read too.
func vectors(t *testing.T, name string) (rows [][]string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(currentStack().apps, name))
	must(t, err)
	must(t, json.Unmarshal(text, &rows))
	return rows
}

func TestVectorsOfNames(t *testing.T) {
	for _, row := range vectors(t, "names.json") {
		if got := record.RunName(row[0]); got != row[1] {
			t.Errorf("the run of %q is %s, want %s", row[0], got, row[1])
		}
	}
}

func TestVectorsOfRules(t *testing.T) {
	check := func(filter, run string) error {
		return (&ingress.Ingress{Node: "n", Rules: []ingress.Rule{{Filter: filter, Agent: "a", Run: run}}}).Check()
	}
	must(t, check("a/#", "{1...}"))

	for _, row := range vectors(t, "rules.json") {
		if check(row[0], row[1]) == nil {
			t.Errorf("the rule %q is accepted", row)
		}
	}
}

func TestVectorsOfTicks(t *testing.T) {
	for _, row := range vectors(t, "ticks.json") {
		spec, err := schedule.Parse(row[0])
		if err == nil && spec.Zone() == time.Local {
			spec, err = schedule.Parse("CRON_TZ=America/St_Johns " + row[0])
		}
		if (err != nil) != (len(row) == 1) {
			t.Fatalf("%q: the error is %v", row, err)
		}

		for i := 2; i < len(row); i++ {
			after, err := time.Parse(time.RFC3339, row[i-1])
			must(t, err)
			if got := spec.Next(after).In(spec.Zone()).Format(time.RFC3339Nano); got != row[i] {
				t.Errorf("%s ticks at %s, want %s", row[0], got, row[i])
			}
		}
	}
}
