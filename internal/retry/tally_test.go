package retry

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestTallyReportsEachCauseAtABoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tally Tally
		reports := map[string]int{}
		for i := range 48 * 60 {
			for subject, text := range map[string]string{"same": "odd report", "varying": fmt.Sprint(i)} {
				c, id := Cause{Subject: subject, Text: text}, fmt.Sprint(i)
				tally.Peek(c, id)
				wantCount, want := tally.Peek(c, id)
				if count, report := tally.Add(c, id); count != wantCount || report != want {
					t.Fatalf("Add returned %d and %t, but Peek %d and %t", count, report, wantCount, want)
				}
				if want {
					reports[subject]++
				}
			}
			<-time.After(time.Minute)
		}

		if reports["same"] != 53 || reports["varying"] > 48*(maxCauses+1) || len(tally.subjects["varying"]) > maxCauses+1 {
			t.Errorf("reports in two days: %v, with %d causes in memory", reports, len(tally.subjects["varying"]))
		}
		if got := tally.Recent()[0]; !strings.HasPrefix(got, "same: odd report (failures: 2880,") {
			t.Error(got)
		}
		if _, report := tally.Add(Cause{Subject: "same", Text: "new"}, "x"); !report {
			t.Error("an old cause hides a new one")
		}
	})
}

func TestRareCauseIsRecentUntilItMissesATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tally Tally
		var recent []int
		for _, fails := range []bool{true, true, false} {
			if fails {
				tally.Add(Cause{Text: "hourly"}, time.Now().String())
			}
			<-time.After(time.Hour)
			recent = append(recent, len(tally.Recent()))
		}
		if !slices.Equal(recent, []int{0, 1, 0}) {
			t.Errorf("recent causes after each hour: %v", recent)
		}
	})
}
