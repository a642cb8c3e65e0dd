package units

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	// timeForm matches a time in upper case. Its groups are the date, the hour and minute, the seconds and the zone. All but
	// the date may be empty. time.Parse alone would also accept one-digit hours and a decimal comma.
	timeForm = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?([+-][\d:]+|[A-Z]*))?$`)

	// offsetForm matches +01:00, +0100 and +01. Its groups are the signed hours and the minutes.
	offsetForm = regexp.MustCompile(`^([+-](?:[01]\d|2[0-3]))(?::?([0-5]\d))?$`)
)

// ParseTime parses a time with an offset and returns it in UTC. It accepts RFC 3339 and its common relatives: a space may
// replace the T and precede the offset, the seconds may be left out, and the offset may be written as +0100, +01, UTC or GMT.
// A time without an offset is refused, because the sender and the node may be in different zones.
func ParseTime(s string) (time.Time, error) {
	bad := func(cause string) (time.Time, error) {
		return time.Time{}, invalid("RFC 3339 such as 2026-01-31T12:00:00Z", s, cause)
	}

	m := timeForm.FindStringSubmatch(strings.ToUpper(strings.TrimSpace(s)))
	if m == nil {
		return bad(UnixTimeHint(s))
	}

	date, clock, seconds, zone := m[1], m[2], cmp.Or(m[3], ":00"), m[4]
	switch offset := offsetForm.FindStringSubmatch(zone); {
	case clock == "":
		return bad("which has no time of day and no offset")
	case zone == "":
		return bad("which has no offset; add Z for UTC, or an offset such as +01:00")
	case zone == "Z" || zone == "UTC" || zone == "GMT":
		zone = "Z"
	case offset != nil:
		zone = offset[1] + ":" + cmp.Or(offset[2], "00")
	default:
		return bad("whose zone is not Z or an offset such as +01:00")
	}

	t, err := time.Parse(time.RFC3339, date+"T"+clock+seconds+zone)
	if err != nil {
		return bad("whose date or time of day does not exist")
	}
	return t.UTC(), nil
}

// UnixTimeHint returns a clause for an error if s looks like a Unix time, with its likely unit and date. Otherwise it
// returns "".
func UnixTimeHint(s string) string {
	n, err := strconv.ParseFloat(s, 64)
	if err != nil {
		return ""
	}
	for _, unit := range []string{"seconds", "milliseconds", "microseconds", "nanoseconds"} {
		if n >= 946684800 && n < 4102444800 { // from 2000 to 2100
			return fmt.Sprintf("which looks like Unix time in %s (%s)", unit, time.Unix(int64(n), 0).UTC().Format(time.RFC3339))
		}
		n /= 1000
	}
	return ""
}

// Never is the due time of a wait that has no timeout. It is not the last day, which programs may use themselves.
func Never() time.Time { return time.Date(9999, 11, 11, 0, 0, 0, 0, time.UTC) }
