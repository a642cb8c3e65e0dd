package units

import (
	"strings"
	"testing"
	"time"
)

var times = map[string]string{
	"2030-01-01T06:00:00Z":                "2030-01-01T06:00:00Z",
	"2030-01-01t06:00:00z":                "2030-01-01T06:00:00Z",
	"2030-01-01 07:00:00+01:00":           "2030-01-01T06:00:00Z",           // Python's str(datetime), date --rfc-3339=seconds
	"2030-01-01 07:00:00.250000+01:00":    "2030-01-01T06:00:00.25Z",        // str(datetime) with microseconds
	"2030-01-01 07:00:00.123456789+01:00": "2030-01-01T06:00:00.123456789Z", // date --rfc-3339=ns
	"2030-01-01 07:00:00+01":              "2030-01-01T06:00:00Z",           // PostgreSQL
	"2030-01-01T07:00:00+0100":            "2030-01-01T06:00:00Z",           // date +%FT%T%z
	"2030-01-01 07:00:00 -0330":           "2030-01-01T10:30:00Z",           // git log --date=iso
	"2030-01-01T07:00+05:45":              "2030-01-01T01:15:00Z",           // date -Iminutes
	"2030-01-01 06:00:00 UTC":             "2030-01-01T06:00:00Z",           // date -u '+%F %T %Z'
	" 2030-01-01 06:00 GMT\r":             "2030-01-01T06:00:00Z",
	"2030-01-01 06:00:00-00:30":           "2030-01-01T06:30:00Z",
}

func TestParseTime(t *testing.T) {
	for s, want := range times {
		if got, err := ParseTime(s); got.Format(time.RFC3339Nano) != want || err != nil {
			t.Errorf("ParseTime(%q) = %v, %v, want %s", s, got, err, want)
		}
	}
}

func TestTimeErrorsNameTheCause(t *testing.T) {
	for cause, values := range map[string][]string{
		`"`: {"", "tomorrow", "12", "01/02/2030 07:00Z", "2030-01-01T7:00:00Z", "2030-01-01 07:00:00 01:00", "2030-01-01 07:00:00 GMT+1"},
		"no offset; add Z for UTC, or an offset such as +01:00": {"2030-01-01 07:00:00", "2030-01-01T07:00:00.5", "2030-01-01 07:00"},
		"no time of day and no offset":                          {"2030-01-01"},
		"zone is not Z or an offset such as +01:00":             {"2030-01-01 07:00:00 CET", "2030-01-01 07:00 PM", "2030-01-01 07:00:00+24", "2030-01-01 07:00:00+1", "2030-01-01 07:00:00+0160"},
		"does not exist": {"2030-02-30 07:00:00Z", "2030-01-01 24:00:00Z"},
		"Unix time in seconds (2030-01-01T06:00:00Z)": {"1893477600"},
	} {
		for _, s := range values {
			got, err := ParseTime(s)
			if err == nil || !strings.HasPrefix(err.Error(), "want RFC 3339 such as 2026-01-31T12:00:00Z, not "+quote(s)) || !strings.HasSuffix(err.Error(), cause) {
				t.Errorf("ParseTime(%q) = %v, %v, want an error that ends in %s", s, got, err, cause)
			}
		}
	}
}

// Every accepted time must mean the same to the standard library, in one of the layouts that spell out the accepted forms.
func FuzzParseTime(f *testing.F) {
	for s := range times {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := ParseTime(s)
		if err != nil {
			return
		}
		s = strings.ToUpper(strings.TrimSpace(s))
		for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04"} {
			for _, zone := range []string{"Z07:00", "Z0700", "Z07", "UTC", "GMT"} {
				for _, space := range []string{"", " "} {
					if want, err := time.Parse("2006-01-02"+clock+space+zone, s); err == nil && got.Equal(want) {
						return
					}
				}
			}
		}
		t.Fatalf("read as %v, which no layout confirms", got)
	})
}
