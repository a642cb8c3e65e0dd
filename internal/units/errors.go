package units

import (
	"fmt"
	"strconv"
	"strings"
)

// maxQuote is the most bytes of a value that an error repeats.
const maxQuote = 64

// invalid returns the error for a value that is not of the wanted form. cause is a clause that describes the value, or "".
func invalid(want, value, cause string) error {
	if cause != "" {
		cause = ", " + cause
	}
	return fmt.Errorf("want %s, not %s%s", want, quote(value), cause)
}

func quote(s string) string {
	if len(s) > maxQuote {
		s = strings.ToValidUTF8(s[:maxQuote], "") + "…"
	}
	return strconv.Quote(s)
}

// hasComma is the cause for a number such as 1,500. It is never guessed, because it means 1.5 in many countries.
const hasComma = "which has a comma; write decimals with a point, and leave out thousands separators"
