package units

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var decimalInteger = regexp.MustCompile(`^[+-]?\d+(_\d+)*$`)

// ParseInt parses an integer as Go writes it, such as 10000, 10_000 or 0x2710, except that a leading zero does not make it
// octal: 010 is ten.
func ParseInt(s string) (int64, error) {
	digits, base := strings.TrimSpace(s), 0
	if decimalInteger.MatchString(digits) {
		digits, base = strings.ReplaceAll(digits, "_", ""), 10
	}
	n, err := strconv.ParseInt(digits, base, 64)
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("%s is out of range", quote(s))
	case strings.ContainsAny(digits, ",.' "):
		return 0, fmt.Errorf("%s is not a valid integer; leave out decimals and thousands separators", quote(s))
	}
	return 0, fmt.Errorf("%s is not a valid integer", quote(s))
}
