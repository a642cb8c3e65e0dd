package ops

import (
	"strings"
	"time"
	"unicode"

	"postrider/internal/record"
	"postrider/internal/units"
)

// Timestamp formats Unix microseconds as RFC 3339 in UTC. It returns "" for 0.
func Timestamp(us int64) string {
	if us == 0 {
		return ""
	}
	return time.UnixMicro(us).UTC().Format("2006-01-02T15:04:05.000000Z07:00")
}

// timestampOrNull is like Timestamp, but returns nil (JSON null) for 0.
func timestampOrNull(us int64) any {
	if us == 0 {
		return nil
	}
	return Timestamp(us)
}

// EventTime formats a time like the column time of the view events. Unlike Timestamp, it also prints the start of 1970.
func EventTime(t time.Time) string { return string(record.AppendTime(nil, t.UnixMicro())) }

// OptionalTime is like EventTime, but returns "" for the zero time.
func OptionalTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return EventTime(t)
}

// ParsePastTime parses a time, "now", or a duration before now. The duration may be written as 1h, -1h or "1h ago".
func ParsePastTime(s string, now time.Time) (time.Time, error) {
	s = strings.TrimSpace(s)
	duration := strings.TrimSpace(strings.TrimSuffix(strings.TrimPrefix(s, "-"), "ago"))
	switch {
	case s == "":
		return time.Time{}, nil
	case strings.EqualFold(s, "now"):
		return now, nil
	case strings.ContainsAny(duration, "-:/") || duration != "0" && !strings.ContainsFunc(duration, unicode.IsLetter):
		return units.ParseTime(s)
	}
	d, err := units.ParseDuration(duration)
	return now.Add(-d), err
}
