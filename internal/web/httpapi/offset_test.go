package httpapi

import (
	"testing"
	"time"

	"postrider/executor"
)

func TestQueryAcceptsDaysAndUnescapedOffsets(t *testing.T) {
	t.Parallel()
	want := time.Date(2030, 1, 1, 6, 0, 0, 0, time.UTC).UnixMicro()
	for _, at := range []string{
		"2030-01-01T07:00:00+01:00", "2030-01-01T07:00:00%2B01:00", "2030-01-01+07:00:00+01:00", "2030-01-01%2007:00:00.000+01",
		"2030-01-01%2007:00:00%20+0100", "2030-01-01+07:00+01:00", "2030-01-01+05:00:00-01:00", "2030-01-01+06:00:00+UTC",
		"%202030-01-01T07:00:00+01:00%20",
	} {
		var in executor.Input
		if p := parseQuery("at="+at, &in); p != nil || in.AtUS != want {
			t.Errorf("at=%s: %d, %+v, want %d", at, in.AtUS, p, want)
		}
	}
	var in executor.Input
	if p := parseQuery("in=7d", &in); p != nil || in.In != 168*time.Hour {
		t.Errorf("in=7d: %v, %+v", in.In, p)
	}
}
