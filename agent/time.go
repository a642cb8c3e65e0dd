package agent

import (
	"encoding/json"
	"fmt"
	"time"

	"postrider/internal/units"
)

func duration(to *time.Duration, least time.Duration) field {
	return func(path string, raw json.RawMessage) error {
		s, err := decodeString(path, raw)
		if err != nil {
			return err
		}
		if *to, err = units.ParseDuration(s); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if *to < least {
			return fmt.Errorf("%s: %s is too short", path, s)
		}
		return nil
	}
}

func timestamp(to *time.Time) field {
	return func(path string, raw json.RawMessage) error {
		if c := raw[0]; c == '-' || '0' <= c && c <= '9' {
			hint := units.UnixTimeHint(string(raw))
			if hint != "" {
				hint = ", " + hint
			}
			return fmt.Errorf("%s: want a string such as \"2026-01-31T12:00:00Z\", not the number %s%s", path, raw[:min(len(raw), maxQuote)], hint)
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

// ParseTime parses a time from an agent or a sender and returns it in UTC. It accepts RFC 3339 and close relatives such as
// "2030-01-01 07:00:00+01", but no time without an offset. The year, in UTC, must be between 1970 and 9999.
func ParseTime(s string) (time.Time, error) {
	t, err := units.ParseTime(s)
	if err != nil {
		return time.Time{}, err
	}
	if y := t.Year(); y < 1970 || y > 9999 {
		return time.Time{}, fmt.Errorf("year %d is outside 1970 to 9999", y)
	}
	return t, nil
}
