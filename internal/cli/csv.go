package cli

import (
	"encoding/json"
	"strings"
	"unicode"
)

// formulaStarts are the characters with which a spreadsheet formula can begin, with their full-width and small forms.
const formulaStarts = "=+-@＝＋－＠﹦﹢﹣﹫"

// csvText returns text for a CSV cell. It puts an apostrophe before text that a spreadsheet could take for a formula. Text that
// starts with an apostrophe gets one too, so that removing one leading apostrophe always restores the original.
func csvText(s string) string {
	blank := func(r rune) bool { return unicode.IsSpace(r) || unicode.In(r, unicode.Cc, unicode.Cf) }
	if strings.IndexAny(s, "'\t\r\n") == 0 || strings.IndexAny(strings.TrimLeftFunc(s, blank), formulaStarts) == 0 {
		return "'" + s
	}
	return s
}

// csvData is csvText for a JSON value. A negative number stays a number.
func csvData(data []byte) string {
	if len(data) > 0 && data[0] == '-' && json.Valid(data) {
		return string(data)
	}
	return csvText(string(data))
}

// appendCSV appends one line as in RFC 4180. Package encoding/csv would change the line breaks inside a cell.
func appendCSV(dst []byte, cells []string) []byte {
	for i, cell := range cells {
		if i > 0 {
			dst = append(dst, ',')
		}
		if strings.ContainsAny(cell, "\",;\t\r\n") { // some spreadsheets also split at semicolons and tabs
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
		dst = append(dst, cell...)
	}
	return append(dst, "\r\n"...)
}
