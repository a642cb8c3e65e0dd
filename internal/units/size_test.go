package units

import (
	"math"
	"strings"
	"testing"
)

var sizes = map[string]int64{
	"0": 0, "4096": 4096, "-1": -1, "+5": 5, "0x40000": 1 << 18, "0x1B": 27, "1_000": 1000, "9223372036854775807": math.MaxInt64,
	"0MB": 0, "12B": 12, "1kB": 1000, "1KB": 1000, "500MB": 500e6, "500mb": 500e6, "1.5GB": 1500e6, "2TB": 2e12, "010kB": 10e3,
	"1KiB": 1024, "256MiB": 256 << 20, "256mib": 256 << 20, "256Mi": 256 << 20, ".5GiB": 1 << 29, "1TiB": 1 << 40,
	"256 MiB": 256 << 20, " 256\u00a0MiB\r": 256 << 20, "-1MB": -1e6, "4.35MB": 4350e3, "0.1KiB": 103, "0.0001kB": 1, "1.MB": 1e6,
	"9223372036854775.807kB": math.MaxInt64,
}

func TestParseSize(t *testing.T) {
	for s, want := range sizes {
		if got, err := ParseSize(s); got != want || err != nil {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", s, got, err, want)
		}
	}
}

func TestSizeErrorsNameTheCause(t *testing.T) {
	for cause, values := range map[string][]string{
		`"`:                    {"", "MB", "big", "1GB500MB", "1.2.3MB", "1 000", "10%", "1e3MB", "1/2MB"},
		hasComma:               {"10,000", "1,5GB"},
		"thousands separators": {"1.000", "1.5B"},
		"write MiB for powers of 1024, or MB for powers of 1000": {"256M", "256m"},
		"unknown unit; use kB, MB, GB, TB, KiB, MiB, GiB or TiB": {"1PB", "8Mbit", "1i"},
		"too large": {"9223372036854775808", "9223372036854775.808kB", "8388608TiB"},
	} {
		for _, s := range values {
			got, err := ParseSize(s)
			if err == nil || !strings.HasPrefix(err.Error(), "want a size such as 256MiB or 500MB, not "+quote(s)) || !strings.HasSuffix(err.Error(), cause) {
				t.Errorf("ParseSize(%q) = %d, %v, want an error that ends in %s", s, got, err, cause)
			}
		}
	}
}

func TestFormatSize(t *testing.T) {
	for n, want := range map[int64]string{0: "0", -1: "-1", 1025: "1025", 256 << 10: "256KiB", 256 << 20: "256MiB", 500e6: "500MB"} {
		if got := FormatSize(n); got != want {
			t.Errorf("FormatSize(%d) = %s, want %s", n, got, want)
		}
	}
}

func FuzzParseSize(f *testing.F) {
	for s := range sizes {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := ParseSize(s)
		if err != nil {
			return
		}
		if got < 0 && !strings.Contains(s, "-") || got == 0 && strings.ContainsAny(s, "123456789") {
			t.Fatalf("read as %d", got)
		}
		if again, err := ParseSize(FormatSize(got)); again != got || err != nil {
			t.Fatalf("%d is formatted as %s, which is read as %d, %v", got, FormatSize(got), again, err)
		}
	})
}

func TestParseShare(t *testing.T) {
	for s, want := range map[string]float64{"50%": 50, " 12.5 % ": 12.5, "50\u00a0%": 50, "100%": 100, "0%": 0,
		"101%": -1, "-5%": -1, "%": -1, "5%%": -1, "12,5%": -1, "NaN%": -1, "1e1%": -1, "2GB%": -1} {
		if _, got, err := ParseShare(s); (err != nil) != (want < 0) || got != max(want, 0) {
			t.Errorf("%q is read as %v, %v", s, got, err)
		}
	}
}

func FuzzParseShare(f *testing.F) {
	f.Add("50%")
	f.Add("2 GB")
	f.Fuzz(func(t *testing.T, s string) {
		bytes, percent, err := ParseShare(s)
		if size, _ := ParseSize(s); bytes != size || percent < 0 || percent > 100 || percent != 0 && (bytes != 0 || err != nil) {
			t.Fatalf("read as %d and %v, %v", bytes, percent, err)
		}
	})
}
