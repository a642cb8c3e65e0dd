package series

import (
	"fmt"
	"maps"
	"slices"
	"testing"
)

const (
	second = int64(1e6)
	start  = 1_800_000_000 * second
)

func everySecond(position int64) int64 { return start + position*second }

// history is a simulated branch, which counts the work that it causes.
type history struct {
	last        int64
	time        func(position int64) int64
	size        int
	reads, rows int
}

func (h *history) segment() Segment {
	return Segment{First: 1, Last: h.last, Read: func(low, high int64, visit func(Record) bool) error {
		h.reads++
		for p := high; p >= low; p-- {
			if h.rows++; !visit(Record{Position: p, TimeUS: h.time(p), Cost: h.size}) {
				break
			}
		}
		return nil
	}}
}

// sample returns the positions that Sample visits, in ascending order.
func (h *history) sample(t *testing.T, period Period) ([]int64, Coverage) {
	t.Helper()
	seen := map[int64]bool{}
	c, err := Sample([]Segment{h.segment()}, period, DefaultBudget, func(r Record) {
		if seen[r.Position] {
			t.Errorf("position %d is visited twice", r.Position)
		}
		seen[r.Position] = true
	})
	if err != nil || c.Read != int64(len(seen)) {
		t.Fatalf("%d visits, %+v, %v", len(seen), c, err)
	}
	return slices.Sorted(maps.Keys(seen)), c
}

func TestAHistoryThatFitsIsReadCompletely(t *testing.T) {
	for _, last := range []int64{0, 1, 2, 9, 200, 201, 202, 4999, 5000} {
		got, c := (&history{last: last, time: everySecond}).sample(t, Always)
		if int64(len(got)) != last || !c.Complete() {
			t.Errorf("%d of %d records, %+v", len(got), last, c)
		}
	}
	if _, c := (&history{last: 5020, time: everySecond}).sample(t, Always); c.Complete() {
		t.Error("a longer history counts as complete")
	}
}

func TestAShortPeriodOfALongHistoryIsReadCompletely(t *testing.T) {
	for _, first := range []int64{1, 400_000, 996_401} {
		got, c := (&history{last: 1e6, time: everySecond}).sample(t, Period{everySecond(first), everySecond(first + 3599)})
		if len(got) != 3600 || !c.Complete() {
			t.Errorf("from %d: %d records, %+v", first, len(got), c)
		}
	}
}

func TestASampleIsBoundedEvenAndWithoutAliasing(t *testing.T) {
	for _, last := range []int64{1e5, 1 << 20, 1e9} {
		h := &history{last: last, time: everySecond}
		got, c := h.sample(t, Always)
		if h.rows > DefaultBudget.Records+runLength || h.reads > DefaultBudget.Records/4 {
			t.Errorf("%d records: %d rows in %d reads", last, h.rows, h.reads)
		}
		if total := c.Read + c.Unread; c.Complete() || total < last*99/100 || total > last*101/100 {
			t.Errorf("%d records: %+v", last, c)
		}
		if got[0] != 1 || got[len(got)-1] != last {
			t.Errorf("%d records: the sample is from %d to %d", last, got[0], got[len(got)-1])
		}

		for i := 1; i < len(got); i++ {
			if got[i]-got[i-1] > last/200 {
				t.Errorf("%d records: nothing between %d and %d", last, got[i-1], got[i])
			}
		}
		for _, devices := range []int64{2, 3, 16, 64, 100} {
			counts := make([]int, devices)
			for _, p := range got {
				counts[p%devices]++
			}
			if least := slices.Min(counts); least < len(got)/int(devices)/2 {
				t.Errorf("%d records: one of %d alternating devices has only %d values", last, devices, least)
			}
		}
	}
}

func TestABurstDoesNotCrowdOutTheRest(t *testing.T) {
	h := &history{last: 1e6, time: func(p int64) int64 { return everySecond(60 * min(p, 2000)) }}
	if got, c := h.sample(t, Always); got[1999] != 2000 || c.Complete() {
		t.Errorf("records before the burst are missing: %d, %+v", got[1999], c)
	}
}

func TestARefreshReadsNearlyTheSameRecords(t *testing.T) {
	before, _ := (&history{last: 1e6, time: everySecond}).sample(t, Period{everySecond(1000), Always.Until})
	for shift := int64(1); shift < 300; shift += 37 {
		after, _ := (&history{last: 1e6 + shift, time: everySecond}).sample(t, Period{everySecond(1000 + shift), Always.Until})
		changed := slices.DeleteFunc(after, func(p int64) bool {
			_, found := slices.BinarySearch(before, p)
			return found || p > 1e6
		})
		if len(changed) > len(before)/50 {
			t.Errorf("after %d more records, %d of the sample are new", shift, len(changed))
		}
	}
}

func TestLargeRecordsAreLimitedByBytes(t *testing.T) {
	h := &history{last: 1e6, time: everySecond, size: 1 << 20}
	got, c := h.sample(t, Always)
	if len(got) != 32 || c.Complete() || got[0] != 1 || got[16] < 300_000 || got[16] > 700_000 {
		t.Errorf("got %v, %+v", got, c)
	}
}

func TestClockChanges(t *testing.T) {
	unset := func(from, to int64) func(int64) int64 {
		return func(p int64) int64 {
			if from <= p && p < to {
				return p * second
			}
			return everySecond(p)
		}
	}
	got, c := (&history{last: 4000, time: unset(1500, 4000)}).sample(t, Period{everySecond(1490), Always.Until})
	if len(got) != 11 || !c.Complete() {
		t.Errorf("a short history: %v, %+v", got, c)
	}

	got, c = (&history{last: 1e6, time: unset(900_000, 1e6+1)}).sample(t, Period{everySecond(899_000), Always.Until})
	if !c.ClockChanged || c.Complete() {
		t.Errorf("a long history: %d records, %+v", len(got), c)
	}
}

func TestSegmentsMayRepeatPositions(t *testing.T) {
	a, b := &history{last: 700, time: everySecond}, &history{last: 900, time: func(p int64) int64 { return everySecond(700 + p) }}
	c, err := Sample([]Segment{a.segment(), {First: 5, Last: 4}, b.segment()}, Always, DefaultBudget, func(Record) {})
	if err != nil || a.rows != 700 || b.rows != 900 || !c.Complete() {
		t.Errorf("%d and %d rows, %+v, %v", a.rows, b.rows, c, err)
	}
}

func TestLines(t *testing.T) {
	c := Collector{Field: Field{}}
	for i, n := range []string{"9007199254740993", "9007199254740992", "null", "9007199254740993"} {
		r := Record{Position: int64(9 - i), TimeUS: start, Data: []byte(n), Group: "a", Detail: fmt.Sprint(i % 2)}
		c.Add(r)
		c.Add(r)
	}
	lines, _ := c.Lines(false)
	lowest, highest := lines[0].Extremes()
	if len(lines[0].Points) != 3 || !lines[0].Mixed || lowest.Text != "9007199254740992" || highest.Text != "9007199254740993" {
		t.Errorf("got %+v", lines)
	}
	if lines, _ := c.Lines(true); len(lines) != 2 || lines[1].Detail != "1" {
		t.Errorf("divided into %+v", lines)
	}

	for i := range MaxLines {
		c.Add(Record{Data: []byte("1"), Group: fmt.Sprint("b", i)})
	}
	if lines, omitted := c.Lines(true); len(lines) != MaxLines || omitted != 1 || lines[0].Group != "a" {
		t.Errorf("%d lines and %d omitted", len(lines), omitted)
	}
}
