package httpapi

import "regexp"

// spacedOffset matches the end of a time whose offset starts with a space. Its groups are the text before and after the space.
var spacedOffset = regexp.MustCompile(`(:\d\d(?:\.\d+)? ?) (\d\d(?::?\d\d)?)\s*$`)

// RestorePlus repairs a time from a query, in which an unescaped + is decoded as a space. A minus sign is never lost, so the
// result is unambiguous.
func RestorePlus(at string) string { return spacedOffset.ReplaceAllString(at, "$1+$2") }
