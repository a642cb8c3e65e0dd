package units

import (
	"math"
	"strings"
	"testing"
	"time"
)

var durations = map[string]time.Duration{
	"0": 0, "0d": 0, "90s": 90 * time.Second, "1h30m": 90 * time.Minute, "250ms": 250 * time.Millisecond, "1µs": time.Microsecond,
	"7d": 168 * time.Hour, "2w": 336 * time.Hour, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, ".5w": 84 * time.Hour,
	"0.1d": 144 * time.Minute, "1w1d1h1m1s1ms": 193*time.Hour + 61001*time.Millisecond, "1d1µs": day + time.Microsecond,
	"+1d": day, "-1d12h": -36 * time.Hour, "1h 30m": 90 * time.Minute, " 7 d\r": 7 * day,
	"106751d23h47m16.854775807s": math.MaxInt64,
}

func TestParseDuration(t *testing.T) {
	for s, want := range durations {
		if got, err := ParseDuration(s); got != want || err != nil {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", s, got, err, want)
		}
	}
}

func TestDurationErrorsNameTheCause(t *testing.T) {
	for cause, values := range map[string][]string{
		"":                          {"", " ", "-", "soon", "d", "1d5", "1 5m", "1d-1h", "--1d", "-+1d", "1..5d", "PT5M", "1:30"},
		", a number without a unit": {"5", "1.5", "-7"},
		", " + hasComma:             {"1,5h", "1,000s"},
		", which has an unknown unit; use ms, s, m, h, d or w": {"1y", "1M", "3mo", "7D", "5 minutes"},
		", which is longer than the maximum of 292 years": {"106752d", "15251w", "9999999h", "106751d24h", "99999999999999999999d",
			"106751d23h47m16.854775808s", "100000d100000d100000d"},
	} {
		for _, s := range values {
			want := "want a duration such as 90s or 5m, not " + quote(s) + cause
			if got, err := ParseDuration(s); err == nil || err.Error() != want {
				t.Errorf("ParseDuration(%q) = %v, %v, want the error %s", s, got, err, want)
			}
		}
	}
}

func TestErrorsShortenLongValues(t *testing.T) {
	if _, err := ParseDuration(strings.Repeat("é", 1000)); err == nil || len(err.Error()) > 200 {
		t.Errorf("got %v, want a short error", err)
	}
}

func TestFormatDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", time.Microsecond: "1µs", 3 * time.Second: "3s", time.Minute: "1m", 90 * time.Minute: "1h30m", 168 * time.Hour: "7d",
		day + 1500*time.Millisecond: "1d1.5s", -time.Second: "-1s",
	} {
		if got := FormatDuration(d); got != want {
			t.Errorf("FormatDuration(%v) = %s, want %s", d, got, want)
		}
	}
}

func FuzzParseDuration(f *testing.F) {
	for s := range durations {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := ParseDuration(s)
		if want, stdErr := time.ParseDuration(s); stdErr == nil && (got != want || err != nil) {
			t.Fatalf("got %v, %v, but the standard library reads %v", got, err, want)
		}
		if err != nil {
			return
		}
		if got < 0 && !strings.Contains(s, "-") {
			t.Fatalf("overflowed to %v", got)
		}
		if again, err := ParseDuration(FormatDuration(got)); again != got || err != nil {
			t.Fatalf("%v is formatted as %s, which is read as %v, %v", got, FormatDuration(got), again, err)
		}
	})
}
