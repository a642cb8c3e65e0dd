package demo

import (
	"fmt"
	"strings"
)

// layout holds the width of the label that precedes the four columns of figures.
type layout struct{ label int }

const columnWidth = 10 // width of one figure, in characters

func layoutOf(width int) layout { return layout{min(max(width-4*columnWidth, 0), 32)} }

func (l layout) row(label string, figures ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-*.*s", l.label, l.label, label)
	for _, f := range figures {
		fmt.Fprintf(&b, "%*s", columnWidth, f)
	}
	return b.String()
}

// bar returns a progress bar such as "   [###.....]  37%". It rounds down, so it shows 100% only when done equals all.
func (l layout) bar(done, all int64) string {
	if all <= 0 {
		done, all = 0, 1
	}
	percent := fmt.Sprintf("%4d%%", done*100/all)
	barWidth := l.label - len("   [] ") - len(percent) + 1
	if barWidth < 5 {
		return fmt.Sprintf("%*s", l.label, percent)
	}
	full := int(done * int64(barWidth) / all)
	return "   [" + strings.Repeat("#", full) + strings.Repeat(".", barWidth-full) + "]" + percent
}

// comma formats n with thousands separators, such as 1,234,567.
func comma(n int64) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
