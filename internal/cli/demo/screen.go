package demo

import (
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"
)

// style is the parameter of an ANSI SGR (colour or bold) sequence.
type style string

const (
	plain  style = ""
	bold   style = "1"
	red    style = "31"
	green  style = "32"
	yellow style = "33"
)

const (
	clearLine      = "\r\x1b[K"
	defaultWidth   = 80
	statusInterval = time.Second // minimum interval between status lines when redrawing is off
)

// screen prints the narration, with one status line below it. On a terminal, the status line is redrawn in place. On any other
// writer, it is printed periodically, and no escape sequences are written.
type screen struct {
	w       io.Writer
	redraw  bool
	colour  bool
	columns func() int // returns the terminal's width, or 0 if it is unknown
	now     func() time.Time

	line        string    // the current status line
	lastPrinted string    // the last status line printed when redrawing is off
	printedAt   time.Time // time of the last flush
	err         error     // the first write error
}

// newScreen returns a screen for w. Redrawing and colour require a terminal and respect TERM. NO_COLOR turns colour off.
func newScreen(w io.Writer, env func(string) string, noRedraw bool) *screen {
	s := &screen{w: w, columns: func() int { return 0 }, now: time.Now}
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return s
	}
	s.columns = func() int {
		w, _, err := term.GetSize(int(f.Fd()))
		if err != nil {
			return 0
		}
		return w
	}
	ansiTerminal := env("TERM") != "" && env("TERM") != "dumb"
	s.redraw = ansiTerminal && !noRedraw
	s.colour = ansiTerminal && env("NO_COLOR") == ""
	return s
}

// width returns the maximum line length. It leaves the last column free, because some terminals wrap as soon as it is written.
func (s *screen) width() int {
	n := s.columns()
	if n <= 0 {
		n = defaultWidth
	}
	return min(n, defaultWidth) - 1
}

func (s *screen) write(text string) {
	if _, err := io.WriteString(s.w, text); err != nil && s.err == nil {
		s.err = err
	}
}

func (s *screen) styled(sc style, text string) string {
	if !s.colour || sc == plain {
		return text
	}
	return "\x1b[" + string(sc) + "m" + text + "\x1b[0m"
}

// println prints one line above the status line, without wrapping it.
func (s *screen) println(text string) {
	if !s.redraw || s.line == "" {
		s.write(text + "\n")
		return
	}
	s.write(clearLine + text + "\n" + s.line)
}

// paragraph prints word-wrapped text after lead, with a hanging indent.
func (s *screen) paragraph(sc style, lead, text string) {
	for _, line := range wrap(text, s.width()-len(lead)) {
		s.println(s.styled(sc, lead+line))
		lead = strings.Repeat(" ", len(lead))
	}
}

// heading prints a blank line and a bold heading. number may be empty.
func (s *screen) heading(number, text string) {
	s.println("")
	lead := ""
	if number != "" {
		lead = number + "  "
	}
	s.paragraph(bold, lead, text)
}

// bullet prints a word-wrapped list item.
func (s *screen) bullet(text string) {
	lead := s.styled(yellow, "   -") + " "
	for _, line := range wrap(text, s.width()-len("   - ")) {
		s.println(lead + line)
		lead = "     "
	}
}

// status replaces the status line.
func (s *screen) status(text string) {
	if w := s.width(); len(text) > w {
		text = text[:w]
	}
	if text == s.line {
		return
	}
	s.line = text
	if s.redraw {
		s.write(clearLine + text)
	} else if s.now().Sub(s.printedAt) >= statusInterval {
		s.flush()
	}
}

// endStatus makes the status line permanent. The next one starts below it.
func (s *screen) endStatus() {
	switch {
	case s.line == "":
	case s.redraw:
		s.write("\n")
	default:
		s.flush()
	}
	s.line, s.lastPrinted, s.printedAt = "", "", time.Time{}
}

// flush prints the status line when redrawing is off, unless it equals the last one printed.
func (s *screen) flush() {
	if s.line != s.lastPrinted {
		s.write(s.line + "\n")
	}
	s.lastPrinted, s.printedAt = s.line, s.now()
}

// wrap breaks text at spaces into lines of at most width bytes; a longer word stays whole.
func wrap(text string, width int) []string {
	var lines []string
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len(line)+1+len(word) > width {
			lines = append(lines, line)
			line = ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return append(lines, line)
}
