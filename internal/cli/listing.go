package cli

import (
	"bufio"
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
)

// printsCSV is the annotation of the commands that accept -o csv.
const printsCSV = "csv"

// outputFormats returns the values of --output that a command accepts.
func outputFormats(c *cobra.Command) []string {
	if _, ok := c.Annotations[printsCSV]; ok {
		return []string{"table", "json", "jsonl", "csv"}
	}
	return []string{"table", "json", "jsonl"}
}

// layout describes how values of one type are printed in each format.
type layout[T any] struct {
	tableHead, csvHead []string
	tableRow           func(*T) []string
	csvRow             func(*T) []string // must pass text through csvText
	json               func(*T, []byte) []byte

	// An optional last column of the table, which appears once a value has text for it.
	extraHead string
	extra     func(*T) string
}

// listing prints any number of values, a page at a time. It keeps only the widths of the table's columns between pages. A
// column widens when a later page needs that.
type listing[T any] struct {
	layout[T]
	format   string
	w        *bufio.Writer // keeps the first write error until Flush
	values   list
	widths   []int
	started  bool
	extended bool // the table has the extra column
}

func newListing[T any](a *app, format string, l layout[T]) *listing[T] {
	w := bufio.NewWriterSize(a.Stdout, 64<<10)
	values := list{app: &app{Stdout: w, output: format}}
	return &listing[T]{layout: l, format: format, w: w, values: values, widths: make([]int, len(l.tableHead)+1)}
}

// print prints a page and flushes it. The first call prints the header, even if the page is empty.
func (l *listing[T]) print(page []T) (err error) {
	var line []byte
	switch l.format {
	case "table":
		l.printTable(page)
	case "csv":
		if !l.started {
			_, err = l.w.Write(appendCSV(nil, l.csvHead))
		}
		for i := 0; i < len(page) && err == nil; i++ {
			line = appendCSV(line[:0], l.csvRow(&page[i]))
			_, err = l.w.Write(line)
		}
	default:
		for i := 0; i < len(page) && err == nil; i++ {
			line = l.json(&page[i], line[:0])
			err = l.values.add(line)
		}
	}
	l.started = true
	return cmp.Or(err, l.w.Flush())
}

func (l *listing[T]) printTable(page []T) {
	rows := make([][]string, 0, len(page)+1)
	if !l.extended && l.extra != nil && slices.ContainsFunc(page, func(v T) bool { return l.extra(&v) != "" }) {
		l.extended = true // on a later page, this repeats the header
		rows = append(rows, append(slices.Clone(l.tableHead), l.extraHead))
	} else if !l.started {
		rows = append(rows, l.tableHead)
	}
	for i := range page {
		row := l.tableRow(&page[i])
		if l.extended {
			row = append(row, l.extra(&page[i]))
		}
		for j, cell := range row {
			row[j] = cmp.Or(cmdkit.Escape(cell), "-")
		}
		rows = append(rows, row)
	}

	for _, row := range rows {
		for j, cell := range row {
			l.widths[j] = max(l.widths[j], utf8.RuneCountInString(cell))
		}
	}

	for _, row := range rows {
		line, last := l.w.AvailableBuffer(), len(row)-1
		for j, cell := range row[:last] {
			line = append(append(line, cell...), strings.Repeat(" ", l.widths[j]+2-utf8.RuneCountInString(cell))...)
		}
		_, _ = l.w.Write(append(append(line, row[last]...), '\n')) // Flush returns the error
	}
}

// end completes the output after the last page.
func (l *listing[T]) end() error {
	if l.format != "json" {
		return nil
	}
	return cmp.Or(l.values.end(), l.w.Flush())
}

// untimed is the time limit of a command whose reader may be slow. Each page that it reads has its own limit.
const untimed = math.MaxInt64

// printPages prints the pages that read returns. after is the last value of the previous page, or nil.
func printPages[T any](ctx context.Context, out *listing[T], read func(ctx context.Context, after *T) (values []T, more bool, err error)) error {
	for after := (*T)(nil); ; {
		pageCtx, cancel := context.WithTimeout(ctx, pageTimeout)
		values, more, err := read(pageCtx, after)
		cancel()
		if err == nil {
			err = out.print(values)
		}
		if err != nil {
			return err
		}
		if !more {
			return out.end()
		}
		after = new(values[len(values)-1])
	}
}

// pageTimeout bounds the read of one page. A filter that matches little has to search the whole fold.
const pageTimeout = 10 * cmdkit.DatabaseTimeout
