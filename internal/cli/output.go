package cli

import (
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"text/tabwriter"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/rawjson"
	"postrider/internal/systemd"
)

// table prints rows in aligned columns. It escapes every cell and prints "-" for an empty one.
func (a *app) table(head []string, rows [][]string) error {
	w := tabwriter.NewWriter(a.Stdout, 0, 0, 2, ' ', 0)
	for _, row := range append([][]string{head}, rows...) {
		cells := make([]string, len(row))
		for i, cell := range row {
			if cells[i] = cmdkit.Escape(cell); cell == "" {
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
		if _, err := fmt.Fprintf(w, "%s\t%s\n", pairs[i], cmdkit.Escape(pairs[i+1])); err != nil {
			return err
		}
	}
	return w.Flush()
}

// printDetail prints a blank line, a heading and the indented lines of a traceback, which it escapes. It prints nothing if
// detail is empty.
func (a *app) printDetail(heading, detail string) error {
	if detail == "" {
		return nil
	}

	b := fmt.Appendf(nil, "\n%s\n", heading)
	for line := range strings.Lines(detail) {
		line = strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    ")
		b = fmt.Appendf(b, "  %s\n", cmdkit.Escape(line))
	}
	_, err := a.Stdout.Write(b)
	return err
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

// printLine prints one JSON value on one line. It modifies value.
func (a *app) printLine(value []byte) error {
	rawjson.JoinLines(value)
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

// printValues prints values as a JSON list.
func printValues[T any](a *app, values []T, json func(*T) []byte) error {
	out := list{app: a}
	for i := range values {
		if err := out.add(json(&values[i])); err != nil {
			return err
		}
	}
	return out.end()
}

// printList prints values as a table or as a JSON list, as --output says.
func printList[T any](a *app, values []T, json func(*T) []byte, head []string, row func(*T) []string) error {
	if a.output != "table" {
		return printValues(a, values, json)
	}

	rows := make([][]string, len(values))
	for i := range values {
		rows[i] = row(&values[i])
	}
	return a.table(head, rows)
}

func number(n int64) string { return strconv.FormatInt(n, 10) }

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// warn prints a warning, unless it is empty.
func (a *app) warn(warning string) {
	if warning != "" {
		fmt.Fprintln(a.warningOutput(), "warning:", cmdkit.Escape(a.named(warning)))
	}
}

// warningOutput returns stderr for warnings that do not go through the logger.
func (a *app) warningOutput() io.Writer { return systemd.AtLevel(a.Stderr, slog.LevelWarn) }

// printError writes the error of a failed command to stderr as one line, followed by a line with the hint, if any.
func (a *app) printError(err error, hint string) {
	out := systemd.AtLevel(a.Stderr, slog.LevelError)
	fmt.Fprintf(out, "%s: %s\n", a.name(), cmdkit.Escape(err.Error()))
	if hint != "" {
		fmt.Fprintf(out, "hint: %s\n", cmdkit.Escape(a.named(hint)))
	}
}
