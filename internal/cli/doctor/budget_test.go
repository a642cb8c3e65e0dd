package doctor

import (
	"math"
	"strings"
	"testing"

	"postrider/executor/query"
)

func TestDoctorPredictsTheSpaceForARestore(t *testing.T) {
	for name, c := range map[string]struct {
		set             query.Bounds
		free, freePages float64
		want            string // empty: no warning
	}{
		"fits":              {query.Bounds{Used: 20}, 40, 0, ""},
		"too large":         {query.Bounds{Used: 20}, 39, 0, "fit: it needs 20 B to about 40 B, with 39 B free"},
		"free pages":        {query.Bounds{Used: 20}, 10, 50, "with 10 B free"},
		"over the budget":   {query.Bounds{Used: 50, MaxDisk: 20, Capacity: 18}, 20, 0, "fit: it needs 50 B"},
		"small budget":      {query.Bounds{Used: 1, MaxDisk: 20, Capacity: 18}, 69, 0, ""},
		"reused pages":      {query.Bounds{Used: 1, MaxDisk: 20, Capacity: 18}, 40, 19, ""},
		"surplus pages":     {query.Bounds{Used: 1, MaxDisk: 20, Capacity: 18}, 30, 90, "with 30 B free"},
		"budget above disk": {query.Bounds{Used: 1, MaxDisk: 500, Capacity: 60}, 69, 0, "with 4 B free"},
		"disk without size": {query.Bounds{Used: 1, MaxDisk: 50, Capacity: 45}, math.Inf(1), 0, ""},
		"no node database":  {query.Bounds{}, 0, 0, ""},
		"large budget": {query.Bounds{Used: 1, MaxDisk: 50, Capacity: 45}, 69, 0,
			"has grown to --max-disk: it needs 45 B to about 90 B, with 20 B free"},
	} {
		g := growthCheck{FreeBytes: c.free + c.freePages, set: c.set, diskFree: c.free, reserve: 2}
		got := g.restoreFindings()
		warned := len(got) == 1 && got[0].State == StateWarn && strings.Contains(got[0].Detail, c.want)
		if warned != (c.want != "") {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}
