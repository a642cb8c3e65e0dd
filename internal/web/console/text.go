package console

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// text shows a user's text. It makes the characters visible that would hide or reorder other text, but keeps the spaces and
// joiners that languages and emoji need.
func text(s string) g.Node {
	return reveal(s, func(r rune) bool { return unicode.IsGraphic(r) || unicode.Is(unicode.Join_Control, r) })
}

// exactText is text for content that an operator approves. It makes every invisible character visible.
func exactText(s string) g.Node { return reveal(s, isVisible) }

// isVisible reports whether r is the ASCII space or a character that a reader can see.
func isVisible(r rune) bool {
	const blanks = "\u2800\ufffc\U0001d159" // symbols that fonts draw as nothing
	return unicode.IsPrint(r) && !strings.ContainsRune(blanks, r) &&
		!unicode.In(r, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
}

// reveal replaces invalid UTF-8, and the characters other than white space for which keep is false, with highlighted escapes.
func reveal(s string, keep func(rune) bool) g.Node {
	var nodes g.Group
	var escapes []byte // consecutive escaped characters share an element
	start := 0
	flush := func() {
		if len(escapes) > 0 {
			nodes, escapes = append(nodes, h.Mark(g.Text(string(escapes)))), escapes[:0]
		}
	}

	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		malformed := r == utf8.RuneError && size == 1
		if !malformed && (r == '\n' || r == '\r' || r == '\t' || keep(r)) {
			flush()
			i += size
			continue
		}

		if start < i {
			nodes = append(nodes, g.Text(s[start:i]))
		}
		if malformed {
			escapes = fmt.Appendf(escapes, `\x%02x`, s[i])
		} else {
			escapes = fmt.Appendf(escapes, "<U+%04X>", r)
		}
		i += size
		start = i
	}

	flush()
	return append(nodes, g.Text(s[start:]))
}

func code(s string) g.Node { return h.Code(text(s)) }

func codeBlock(content g.Node) g.Node { return h.Pre(h.Code(content)) }

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// quantity formats a count with thousands separators.
func quantity(n int64) string {
	s := decimal(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// plural returns a count with its noun, which must have a regular plural.
func plural(n int64, noun string) string { return quantity(n) + " " + noun + when(n != 1, "s") }

// capitalize changes the first letter of one of the product's own texts, which start with ASCII.
func capitalize(s string) string { return strings.ToUpper(s[:min(len(s), 1)]) + s[min(len(s), 1):] }

// joinWords returns "a", "a and b" or "a, b and c".
func joinWords(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

func byteSize(n int64) string {
	size, unit := float64(n), "B"
	for _, larger := range []string{"KiB", "MiB", "GiB"} {
		if size >= 1024 {
			size, unit = size/1024, larger
		}
	}
	return strings.TrimSuffix(strconv.FormatFloat(size, 'f', 1, 64), ".0") + " " + unit
}

// duration rounds to the nearest value of one unit.
func duration(d time.Duration) string {
	if d.Abs() < time.Millisecond {
		return "<1 ms"
	}

	for _, unit := range []struct {
		name        string
		size, limit time.Duration
	}{{"ms", time.Millisecond, 1000}, {"s", time.Second, 120}, {"min", time.Minute, 120}, {"h", time.Hour, 48}} {
		if n := d.Round(unit.size) / unit.size; n.Abs() < unit.limit {
			return fmt.Sprintf("%d %s", n, unit.name)
		}
	}

	const day = 24 * time.Hour
	return fmt.Sprintf("%d days", d.Round(day)/day)
}

func timeElement(us int64, label string, attributes ...g.Node) g.Node {
	exact := time.UnixMicro(us).UTC().Format(time.RFC3339Nano)
	return h.Time(h.DateTime(exact), h.Title(exact), g.Group(attributes), g.Text(label))
}

// timestamp shows Unix microseconds as a date and time in UTC, which times.js converts to the browser's zone.
func timestamp(us int64) g.Node {
	return timeElement(us, time.UnixMicro(us).UTC().Format(time.DateTime), h.Data("absolute", ""))
}

// relativeTime shows Unix microseconds relative to the server's clock.
func relativeTime(us int64) g.Node {
	switch age := time.Since(time.UnixMicro(us)); {
	case age.Abs() < time.Second:
		return timeElement(us, "just now")
	case age < 0:
		return timeElement(us, "in "+duration(age.Abs()))
	default:
		return timeElement(us, duration(age)+" ago")
	}
}
