package cli

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"postrider/internal/record"
)

// escape makes untrusted text safe to print on one line of a terminal. It replaces unprintable characters with Go escapes.
// These include control characters, which can start terminal escape sequences, bidirectional controls and invalid UTF-8.
func escape(s string) string {
	if strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError }) < 0 {
		return s
	}
	b := make([]byte, 0, len(s)+16)
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1:
			b = fmt.Appendf(b, `\x%02x`, s[0])
		case unicode.IsPrint(r):
			b = append(b, s[:n]...)
		default:
			q := strconv.AppendQuoteRune(nil, r)
			b = append(b, q[1:len(q)-1]...)
		}
		s = s[n:]
	}
	return string(b)
}

// truncate shortens s to at most n bytes, at a character boundary, and appends an ellipsis if it removed anything.
func truncate(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return record.Truncate(s, n) + "…"
}

// table prints rows in aligned columns. It escapes every cell and prints "-" for an empty one.
func (a *app) table(head []string, rows [][]string) error {
	w := tabwriter.NewWriter(a.Stdout, 0, 0, 2, ' ', 0)
	for _, row := range append([][]string{head}, rows...) {
		cells := make([]string, len(row))
		for i, cell := range row {
			if cells[i] = escape(cell); cell == "" {
				cells[i] = "-"
			}
		}
		if _, err := fmt.Fprintln(w, strings.Join(cells, "\t")); err != nil {
			return err
		}
	}
	return w.Flush()
}

// fields prints alternating names and values, one pair per line. It escapes the values.
func (a *app) fields(pairs ...string) error {
	w := tabwriter.NewWriter(a.Stdout, 0, 0, 2, ' ', 0)
	for i := 0; i < len(pairs); i += 2 {
		if _, err := fmt.Fprintf(w, "%s\t%s\n", pairs[i], escape(pairs[i+1])); err != nil {
			return err
		}
	}
	return w.Flush()
}

func (a *app) blank() error {
	_, err := a.Stdout.Write([]byte("\n"))
	return err
}

// printJSON prints one JSON value: unchanged for -o json, on one line for -o jsonl.
func (a *app) printJSON(value []byte) error {
	if a.output == "jsonl" {
		return a.printLine(value)
	}
	_, err := a.Stdout.Write(append(value, '\n'))
	return err
}

// printLine prints one JSON value on one line, replacing line breaks in value with spaces. This keeps the meaning, because
// JSON allows line breaks only between tokens.
func (a *app) printLine(value []byte) error {
	for i, c := range value {
		if c == '\n' || c == '\r' {
			value[i] = ' '
		}
	}
	_, err := a.Stdout.Write(append(value, '\n'))
	return err
}

// list streams JSON values: as an array for -o json, one per line for -o jsonl.
type list struct {
	app *app
	n   int
}

func (l *list) add(value []byte) error {
	l.n++
	if l.app.output == "jsonl" {
		return l.app.printJSON(value)
	}
	before := ",\n"
	if l.n == 1 {
		before = "["
	}
	_, err := l.app.Stdout.Write(append([]byte(before), value...))
	return err
}

func (l *list) end() error {
	if l.app.output == "jsonl" {
		return nil
	}
	after := "]\n"
	if l.n == 0 {
		after = "[]\n"
	}
	_, err := l.app.Stdout.Write([]byte(after))
	return err
}

func number(n int64) string { return strconv.FormatInt(n, 10) }

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// size formats a number of bytes in binary units, such as "1.5 MiB".
func size(bytes float64) string {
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
