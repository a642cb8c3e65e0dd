package glob

import (
	"regexp"
	"slices"
	"strings"
)

// quote matches a quotation mark that a shell or a settings file has left in a pattern, even an escaped one.
var quote = regexp.MustCompile("\\\\?[\"'`‘’“”]")

// Mistyped returns the patterns that match none of the known names as written, but match name without their quotes or
// if case is ignored. As in Unused, name may be SERVER.*.
func Mistyped(patterns, known []string, name string) (mistyped []string) {
	for _, pattern := range patterns {
		bare := quote.ReplaceAllString(pattern, "")
		resembles := covers(bare, name) || covers(strings.ToLower(bare), strings.ToLower(name))
		asWritten := func(name string) bool { return Match([]string{pattern}, name) }
		if resembles && !covers(pattern, name) && !slices.ContainsFunc(known, asWritten) {
			mistyped = append(mistyped, pattern)
		}
	}
	return mistyped
}
