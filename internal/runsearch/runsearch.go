// Package runsearch builds the SQL condition by which a node and a fold find runs by a part of their names.
package runsearch

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"postrider/internal/record"
)

// Condition returns an expression over the columns name and original_name, of which the latter may be NULL. It takes the
// values of Args, starting with parameter number first.
//
// A run matches if either name contains the text, in any case. A run without an original name may still have a derived
// name, so the text is also reduced to ASCII for it.
func Condition(first int) string {
	return fmt.Sprintf(`(name = ?%d OR iif(original_name IS NULL, instr(lower(name), lower(?%d)),
		instr(lower(name), lower(?%d)) OR original_name GLOB ?%d OR original_name GLOB ?%d))`,
		first, first+1, first+2, first+3, first+4)
}

// Args returns the parameters of Condition for a text. The empty text matches every run.
func Args(text string) []any {
	reduced := text
	if record.CheckName(text) != nil {
		reduced = cmp.Or(record.ReadableName(text), text)
	}

	// A device and a keyboard may differ in whether ü is one character or two.
	return []any{record.RunName(text), reduced, text, pattern(norm.NFC.String(text)), pattern(norm.NFD.String(text))}
}

// pattern returns a GLOB pattern for the names that contain text in any case. SQLite's LIKE and lower know only the cases of
// ASCII, so each character becomes a set. The pattern is empty if no original name can contain the text.
func pattern(text string) string {
	if len(text) > 2*record.MaxOriginalName || record.CheckText(text) != nil { // another case may have fewer bytes
		return ""
	}

	var b strings.Builder
	b.WriteByte('*')
	for _, c := range text {
		if cases := casesOf(c); len(cases) > 1 || strings.ContainsRune("*?[", c) {
			b.WriteString("[" + string(cases) + "]")
		} else {
			b.WriteRune(c)
		}
	}
	return b.String() + "*"
}

// casesOf returns c in all its cases. Unicode's folding leaves out the Turkish pairs of i, which depend on the language.
func casesOf(c rune) []rune {
	if turkish := []rune("iIİı"); slices.Contains(turkish, c) {
		return turkish
	}

	cases := []rune{c}
	for other := unicode.SimpleFold(c); other != c; other = unicode.SimpleFold(other) {
		cases = append(cases, other)
	}
	return cases
}
