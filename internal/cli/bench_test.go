package cli

import (
	"reflect"
	"testing"
	"time"
)

func TestDistributionCountsEachSampleOnce(t *testing.T) {
	const ms = time.Millisecond
	got := distributionOf([]time.Duration{ms - 1, ms, ms + 1, 5 * ms})
	want := distribution{Count: 4, P50: 0.001, P99: 0.005, Max: 0.005, Histogram: []bucket{{0.001, 2}, {0.002, 1}, {0.004, 0}, {0.008, 1}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%#v, want %#v", got, want)
	}
}
