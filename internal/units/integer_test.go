package units

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var integers = map[string]int64{"0": 0, "-7": -7, " 12\r": 12, "010": 10, "08": 8, "-010": -10, "0_10": 10, "10_000": 10000, "0x10": 16, "0o10": 8}

func TestParseInt(t *testing.T) {
	for s, want := range integers {
		if got, err := ParseInt(s); got != want || err != nil {
			t.Errorf("ParseInt(%q) = %d, %v, want %d", s, got, err, want)
		}
	}
	for s, want := range map[string]string{
		"": "not a valid integer", "many": "not a valid integer", "10k": "not a valid integer", "1__0": "not a valid integer",
		"10,000": "thousands separators", "10.000": "thousands separators", "10 000": "thousands separators", "9223372036854775808": "out of range",
	} {
		if got, err := ParseInt(s); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("ParseInt(%q) = %d, %v, want an error that ends in %s", s, got, err, want)
		}
	}
}

func FuzzParseInt(f *testing.F) {
	for s := range integers {
		f.Add(s)
	}
	zeroPadded := regexp.MustCompile(`^[+-]?0[\d_]`)
	f.Fuzz(func(t *testing.T, s string) {
		got, err := ParseInt(s)
		if want, stdErr := strconv.ParseInt(s, 0, 64); stdErr == nil && !zeroPadded.MatchString(s) && (got != want || err != nil) {
			t.Fatalf("got %d, %v, but the standard library reads %d", got, err, want)
		}
	})
}
