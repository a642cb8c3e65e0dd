package record

import (
	"time"

	"postrider/internal/units"
)

// minTime and maxTime are the first and last microsecond that the wire format can represent: the years 0 to 9999.
var (
	minTime = time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro()
	maxTime = time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro() - 1
)

// AppendTime appends us, in microseconds since 1970, as RFC 3339 in UTC with six decimals. All times on the wire use
// this format. A time outside the years 0 to 9999 is clamped to that range.
func AppendTime(dst []byte, us int64) []byte {
	t := time.UnixMicro(min(max(us, minTime), maxTime)).UTC()
	year, month, day := t.Date()
	hour, minute, second := t.Clock()

	dst = appendDigits(dst, int64(year), 4)
	dst = appendDigits(append(dst, '-'), int64(month), 2)
	dst = appendDigits(append(dst, '-'), int64(day), 2)
	dst = appendDigits(append(dst, 'T'), int64(hour), 2)
	dst = appendDigits(append(dst, ':'), int64(minute), 2)
	dst = appendDigits(append(dst, ':'), int64(second), 2)
	dst = appendDigits(append(dst, '.'), int64(t.Nanosecond()/1000), 6)
	return append(dst, 'Z')
}

// appendDigits appends the last width decimal digits of n.
func appendDigits(dst []byte, n int64, width int) []byte {
	dst = append(dst, "00000000000000000000"[:width]...)
	for i := len(dst) - 1; n > 0 && width > 0; i, width = i-1, width-1 {
		dst[i] = byte('0' + n%10)
		n /= 10
	}
	return dst
}

// parseTime parses a time in exactly the format that AppendTime writes.
func parseTime(b []byte) (int64, bool) {
	const form = "0000-00-00T00:00:00.000000Z"
	if len(b) != len(form) {
		return 0, false
	}

	var n [7]int
	field := 0
	for i := range len(form) {
		if form[i] != '0' {
			if b[i] != form[i] {
				return 0, false
			}
			field++
			continue
		}
		if b[i] < '0' || b[i] > '9' {
			return 0, false
		}
		n[field] = n[field]*10 + int(b[i]-'0')
	}

	if n[1] < 1 || n[1] > 12 || n[2] < 1 || n[3] > 23 || n[4] > 59 || n[5] > 59 {
		return 0, false
	}
	t := time.Date(n[0], time.Month(n[1]), n[2], n[3], n[4], n[5], n[6]*1000, time.UTC)
	if t.Day() != n[2] { // such as 30 February
		return 0, false
	}
	return t.UnixMicro(), true
}

// ParseExternalTime parses a time in a CloudEvent that another program wrote. Besides the forms of package units, it
// accepts the deviations from RFC 3339 that time.Parse allows, such as a decimal comma.
func ParseExternalTime(s string) (time.Time, error) {
	if t, err := time.Parse(time.RFC3339, s); err == nil {
		return t, nil
	}
	return units.ParseTime(s)
}
