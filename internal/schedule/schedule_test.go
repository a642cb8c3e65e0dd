package schedule

import (
	"strings"
	"testing"
	"time"
)

func TestTicks(t *testing.T) {
	t.Parallel()
	const berlin = "CRON_TZ=Europe/Berlin "
	for _, c := range []struct{ name, spec, from, want string }{
		{"spring: a skipped time moves", berlin + "30 2 * * *", "2027-03-27T00:00:00Z", "03-27 02:30+0100, 03-28 03:30+0200, 03-29 02:30+0200"},
		{"spring: it merges with a real time", berlin + "30 2,3 * * *", "2027-03-28T00:00:00Z", "03-28 03:30+0200, 03-29 02:30+0200"},
		{"spring: hourly", berlin + "30 * * * *", "2027-03-28T00:00:00Z", "03-28 01:30+0100, 03-28 03:30+0200, 03-28 04:30+0200"},
		{"spring: midnight is skipped", "CRON_TZ=America/Havana @daily", "2027-03-13T12:00:00Z", "03-14 01:00-0400, 03-15 00:00-0400"},
		{"autumn: a repeated time ticks once", berlin + "30 2 * * *", "2027-10-30T12:00:00Z", "10-31 02:30+0200, 11-01 02:30+0100"},
		{"autumn: starting between the two", berlin + "30 2 * * *", "2027-10-31T00:45:00Z", "11-01 02:30+0100"},
		{"autumn: a repeated hour ticks once", berlin + "*/30 2,3 * * *", "2027-10-30T12:00:00Z", "10-31 02:00+0200, 10-31 02:30+0200, 10-31 03:00+0100"},
		{"autumn: hourly", berlin + "30 * * * *", "2027-10-31T00:00:00Z", "10-31 02:30+0200, 10-31 02:30+0100, 10-31 03:30+0100"},
		{"autumn: a change of half an hour", "CRON_TZ=Australia/Lord_Howe 45 1 * * *", "2027-04-03T00:00:00Z", "04-04 01:45+1100, 04-05 01:45+1030"},
		{"either day field matches", "TZ=UTC 0 0 13 * 5", "2027-01-07T00:00:00Z", "01-08 00:00+0000, 01-13 00:00+0000, 01-15 00:00+0000"},
		{"names, Sunday as 7, extra spaces", " CRON_TZ=\"UTC\"\t0  7 * jan 7 ", "2027-01-01T00:00:00Z", "01-03 07:00+0000"},
		{"a step as long as its range", "TZ=UTC */60 * * * *", "2027-01-01T00:00:00Z", "01-01 01:00+0000"},
		{"eight years to February 29", "TZ=UTC 0 0 29 2 *", "2096-03-01T00:00:00Z", "02-29 00:00+0000"},
		{"a range that wraps", "TZ=UTC 0 23-1 * * *", "2027-01-01T12:00:00Z", "01-01 23:00+0000, 01-02 00:00+0000, 01-02 01:00+0000, 01-02 23:00+0000"},
		{"interval", berlin + "@every 1d", "2027-03-27T12:10:00Z", "03-28 12:10+0000, 03-29 12:10+0000"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, err := Parse(c.spec)
			if err != nil {
				t.Fatal(err)
			}
			at, err := time.Parse(time.RFC3339, c.from)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for range strings.SplitSeq(c.want, ", ") {
				at = s.Next(at)
				got = append(got, at.In(s.Zone()).Format("01-02 15:04-0700"))
			}
			if got := strings.Join(got, ", "); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

var invalid = map[string]string{
	"":                               "it has 0",
	"* * * *":                        "it has 4",
	"0 * * * * *":                    "it has 6",
	"CRON_TZ=UTC":                    "it has 0",
	"CRON_TZ=Mars/Olympus * * * * *": "unknown time zone",
	"CRON_TZ= * * * * *":             "unknown time zone",
	"61 * * * *":                     "minute: want * or values from 0 to 59",
	"0 6 * * Monday":                 "day of week: want * or values from 0 to 7 or SUN to SAT",
	"0 0 L * *":                      "day of month",
	"*/90 * * * *":                   "a step is at most 60",
	"TZ=UTC TZ=UTC * * * *":          "minute",
	"@every_start 1h":                "want @hourly",
	"0 0 30 2 *":                     "never occurs",
	"@reboot":                        "@reboot",
	"@manual":                        "want @hourly",
	"@every":                         "@every: want a duration",
	"@every 30":                      "without a unit",
	"@every 0s":                      "not between",
	"@every -1m":                     "not between",
}

func TestParseNamesTheCause(t *testing.T) {
	t.Parallel()
	for text, want := range invalid {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for text := range invalid {
		f.Add(text)
	}
	f.Add("CRON_TZ=Europe/Berlin */5 1-3 * * mon")
	f.Add("@every 1h 30m")
	from := time.Date(2027, 10, 31, 0, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, text string) {
		s, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(s.String()); err != nil || !again.Next(from).Equal(s.Next(from)) {
			t.Errorf("%q does not parse back from %q: %v", text, s, err)
		}
		if next := s.Next(from); !next.IsZero() && !next.After(from) {
			t.Errorf("%q: the tick after %s is %s", text, from, next)
		}
	})
}
