package cli

import (
	"fmt"
	"os"
	"strings"
)

// progress is a progress bar on stderr that is redrawn in place. It prints nothing if stderr is not a terminal.
type progress struct {
	terminal *os.File
	shown    bool
}

func (a *app) progress() *progress {
	if f, ok := a.Stderr.(*os.File); ok && os.Getenv("TERM") != "dumb" {
		if fi, err := f.Stat(); err == nil && fi.Mode()&os.ModeCharDevice != 0 {
			return &progress{terminal: f}
		}
	}
	return &progress{}
}

func (p *progress) show(done, of int64, what string) {
	if p.shown = p.terminal != nil; p.shown {
		percent := int(min(100*done/max(of, 1), 100))
		fmt.Fprintf(p.terminal, "\r\x1b[K[%-20s] %3d%% %s ", strings.Repeat("#", percent/5), percent, what)
	}
}

func (p *progress) clear() {
	if p.shown {
		fmt.Fprintf(p.terminal, "\r\x1b[K")
	}
	p.shown = false
}
