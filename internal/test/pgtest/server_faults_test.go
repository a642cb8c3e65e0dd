//go:build faults

package pgtest

import (
	"os"
	"slices"
	"strconv"
	"testing"
)

func TestServerSurvivesStopAndKill(t *testing.T) {
	s := Start(t)
	d := s.CreateDatabase(t)
	d.Exec(t, "CREATE TABLE n (n int); INSERT INTO n VALUES (1)")
	backup := d.Dump(t)
	for _, end := range []func(testing.TB){s.Stop, s.Kill} {
		d.Exec(t, "INSERT INTO n SELECT max(n) + 1 FROM n")
		children := d.Rows(t, "SELECT pid FROM pg_stat_activity")
		end(t)
		for _, text := range children {
			pid, _ := strconv.Atoi(text)
			if state, _ := processState(pid); state != "Z" {
				t.Errorf("process %d is left in state %s", pid, state)
			}
		}
		if _, err := d.TryRows("SELECT 1"); err == nil {
			t.Error("the server still answers")
		}
		s.Restart(t)
	}
	if got := d.Rows(t, "SELECT n, NULL FROM n ORDER BY n"); !slices.Equal(got, []string{"1|", "2|", "3|"}) {
		t.Errorf("rows after two restarts: %q", got)
	}
	d.Restore(t, backup)
	if got := d.Rows(t, "SELECT n FROM n"); !slices.Equal(got, []string{"1"}) {
		t.Errorf("rows after the restore: %q", got)
	}
	must(t, s.Close())
	if _, err := os.Stat(s.dir); err == nil {
		t.Errorf("%s is left", s.dir)
	}
}
