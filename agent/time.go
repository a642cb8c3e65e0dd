package agent

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"time"
)

func duration(to *time.Duration, least time.Duration) field {
	return func(path string, raw json.RawMessage) error {
		s, err := decodeString(path, raw)
		if err != nil {
			return err
		}
		if *to, err = time.ParseDuration(s); err != nil {
			return fmt.Errorf("%s: want a duration such as 90s or 5m, not %s%s", path, quote(s), missingUnitHint(s))
		}
		if *to < least {
			return fmt.Errorf("%s: %s is too short", path, s)
		}
		return nil
	}
}

// rfc3339 enforces the RFC 3339 grammar. time.Parse alone also accepts one-digit hours, a decimal comma, and offsets of 24
// hours or more.
var rfc3339 = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)$`)

func timestamp(to *time.Time) field {
	return func(path string, raw json.RawMessage) error {
		if c := raw[0]; c == '-' || '0' <= c && c <= '9' {
			return fmt.Errorf("%s: want a string such as \"2026-01-31T12:00:00Z\", not the number %s%s", path, raw[:min(len(raw), maxQuote)], unixTimeHint(string(raw)))
		}
		s, err := decodeString(path, raw)
		if err != nil {
			return err
		}
		if *to, err = ParseTime(s); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		return nil
	}
}

// ParseTime parses an RFC 3339 time from an agent or a sender and returns it in UTC. The year, in UTC, must be between 1970
// and 9999.
func ParseTime(s string) (time.Time, error) {
	t, err := time.Parse(time.RFC3339, s)
	if err != nil || !rfc3339.MatchString(s) {
		return time.Time{}, fmt.Errorf("want RFC 3339 such as 2026-01-31T12:00:00Z, not %s%s", quote(s), unixTimeHint(s))
	}
	t = t.UTC()
	if y := t.Year(); y < 1970 || y > 9999 {
		return time.Time{}, fmt.Errorf("year %d is outside 1970 to 9999", y)
	}
	return t, nil
}

// unixTimeHint returns an error suffix if s looks like a Unix time, with its likely unit and date. Otherwise it returns "".
func unixTimeHint(s string) string {
	n, err := strconv.ParseFloat(s, 64)
	if err != nil {
		return ""
	}
	for _, unit := range []string{"seconds", "milliseconds", "microseconds", "nanoseconds"} {
		if n >= 946684800 && n < 4102444800 { // from 2000 to 2100
			return fmt.Sprintf(", which looks like Unix time in %s (%s)", unit, time.Unix(int64(n), 0).UTC().Format(time.RFC3339))
		}
		n /= 1000
	}
	return ""
}

func missingUnitHint(s string) string {
	if _, err := strconv.ParseFloat(s, 64); err != nil {
		return ""
	}
	return ", a number without a unit"
}
