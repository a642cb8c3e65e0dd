package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"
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
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "…"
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

// raw is JSON that object copies byte for byte. A json.RawMessage would be compacted and escaped.
type raw []byte

// object builds a JSON object from alternating names and values.
func object(pairs ...any) []byte {
	b := []byte{'{'}
	for i := 0; i < len(pairs); i += 2 {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(appendJSON(b, pairs[i]), ':')
		if v, ok := pairs[i+1].(raw); ok {
			b = append(b, v...)
		} else {
			b = appendJSON(b, pairs[i+1])
		}
	}
	return append(b, '}')
}

// appendJSON appends v to b as JSON. Unlike json.Marshal, it does not escape HTML characters. It does escape DEL, bidirectional
// controls and the C1 controls (U+0080 to U+009F), some of which start a terminal escape sequence just as ESC [ does.
func appendJSON(b []byte, v any) []byte {
	w := bytes.NewBuffer(nil)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		panic(err) // callers pass only strings, numbers and structs of them, which always encode
	}
	for _, r := range string(w.Bytes()[:w.Len()-1]) { // omit Encode's newline; the output is always valid UTF-8
		if r >= 0x7f && r < 0xa0 || unicode.Is(unicode.Bidi_Control, r) {
			b = fmt.Appendf(b, `\u%04x`, r)
		} else {
			b = utf8.AppendRune(b, r)
		}
	}
	return b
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

// timestamp formats Unix microseconds as RFC 3339 in UTC. It returns "" for 0.
func timestamp(us int64) string {
	if us == 0 {
		return ""
	}
	return time.UnixMicro(us).UTC().Format("2006-01-02T15:04:05.000000Z07:00")
}

// timestampOrNull is like timestamp, but returns nil (JSON null) for 0.
func timestampOrNull(us int64) any {
	if us == 0 {
		return nil
	}
	return timestamp(us)
}

func number(n int64) string { return strconv.FormatInt(n, 10) }

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
