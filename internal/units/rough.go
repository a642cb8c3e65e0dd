package units

import (
	"fmt"
	"math"
)

// RoughSize formats a number of bytes in binary units, such as "1.5 MiB".
func RoughSize(bytes float64) string {
	if math.IsInf(bytes, 1) {
		return "unlimited space"
	}
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	i := 0
	for ; bytes >= 1024 && i < len(units)-1; i++ {
		bytes /= 1024
	}
	return fmt.Sprintf("%.*f %s", min(i, 1), bytes, units[i])
}

// RoughDuration formats an estimate as a whole number of seconds, minutes, hours or days.
func RoughDuration(seconds float64) string {
	const minute, hour, day = 60, 3600, 86400
	switch {
	case seconds < 2*minute:
		return fmt.Sprintf("%.0f seconds", seconds)
	case seconds < 2*hour:
		return fmt.Sprintf("%.0f minutes", seconds/minute)
	case seconds < 2*day:
		return fmt.Sprintf("%.0f hours", seconds/hour)
	case seconds > 3652*day:
		return "more than 10 years"
	}
	return fmt.Sprintf("%.0f days", seconds/day)
}
