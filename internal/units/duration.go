package units

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// decimal matches a number without a sign or an exponent.
const decimal = `(?:\d+\.?\d*|\.\d+)`

// durationTerm matches the first number and unit of a duration.
var durationTerm = regexp.MustCompile(`^(` + decimal + `) *(\pL+) *`)

// ParseDuration parses a duration such as 90s, 1h30m, 7d or 1.5w. It accepts what time.ParseDuration accepts, and adds the
// units d (always 24 hours) and w (7 days). Spaces may surround each number and unit. The result may be negative.
func ParseDuration(s string) (time.Duration, error) {
	trimmed := strings.TrimSpace(s)
	if d, err := time.ParseDuration(trimmed); err == nil {
		return d, nil
	}

	bad := func(cause string) (time.Duration, error) {
		return 0, invalid("a duration such as 90s or 5m", s, cause)
	}
	if _, err := strconv.ParseFloat(trimmed, 64); err == nil {
		return bad("a number without a unit")
	}
	if strings.Contains(s, ",") {
		return bad(hasComma)
	}

	rest, negative := strings.CutPrefix(trimmed, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}

	var total time.Duration
	for more := true; more; more = rest != "" {
		m := durationTerm.FindStringSubmatch(rest)
		if m == nil {
			return bad("")
		}
		number, unit, factor := m[1], m[2], int64(1)
		switch unit {
		case "d":
			unit, factor = "h", 24
		case "w":
			unit, factor = "h", 7*24
		}
		if _, err := time.ParseDuration("1" + unit); err != nil {
			return bad("which has an unknown unit; use ms, s, m, h, d or w")
		}

		term, err := time.ParseDuration(number + unit)
		if err != nil || int64(term) > int64(math.MaxInt64-total)/factor {
			return bad("which is longer than the maximum of 292 years")
		}
		total += term * time.Duration(factor)
		rest = rest[len(m[0]):]
	}

	if negative {
		return -total, nil
	}
	return total, nil
}

// FormatDuration returns a short form of d that ParseDuration accepts, such as 7d or 1h30m.
func FormatDuration(d time.Duration) string {
	if d < time.Minute {
		return d.String()
	}
	var s strings.Builder
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"d", day}, {"h", time.Hour}, {"m", time.Minute}} {
		if d >= unit.length {
			s.WriteString(strconv.FormatInt(int64(d/unit.length), 10) + unit.name)
			d %= unit.length
		}
	}
	if d > 0 {
		s.WriteString(d.String())
	}
	return s.String()
}
