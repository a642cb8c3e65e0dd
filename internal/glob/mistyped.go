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
		asWritten := func(name string) bool { return Match([]string{pattern}, name) }
		if resembles(pattern, name) && !covers(pattern, name) && !slices.ContainsFunc(known, asWritten) {
			mistyped = append(mistyped, pattern)
		}
	}
	return mistyped
}

// Applies reports whether an approval pattern applies to any of the names, if only without its quotes or case. As in Unused,
// a name may be SERVER.*.
func Applies(pattern string, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return covers(pattern, name) || resembles(pattern, name) })
}

// ServerOf returns the server that an approval pattern names before its first dot, if keys has SERVER.*, or "".
func ServerOf(pattern string, keys []string) string {
	server, _, dotted := strings.Cut(quote.ReplaceAllString(pattern, ""), ".")
	if dotted && slices.Contains(keys, server+".*") {
		return server
	}
	return ""
}

func resembles(pattern, name string) bool {
	bare := quote.ReplaceAllString(pattern, "")
	return covers(bare, name) || covers(strings.ToLower(bare), strings.ToLower(name))
}
