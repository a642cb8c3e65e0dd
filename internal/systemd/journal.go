package systemd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"unicode/utf8"
)

// maxLine is just under journald's default LineMax. journald would split a longer line itself, and take the priority of
// the remainder from its text.
const maxLine = 48<<10 - 16

// Stream returns f, unless f is connected to the journal. Then it returns a writer that starts each line with the
// syslog priority for info, so that no text can set its own. AtLevel and NewHandler select other priorities.
func Stream(f *os.File) io.Writer {
	info, err := f.Stat()
	if err != nil {
		return f
	}

	// The variable alone proves nothing, because a process with redirected output inherits it too.
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || os.Getenv("JOURNAL_STREAM") != fmt.Sprintf("%d:%d", stat.Dev, stat.Ino) {
		return f
	}
	return journalWriter{&journal{out: f}, slog.LevelInfo}
}

// AtLevel returns a writer for lines of the given level, if w is a Stream to the journal. Otherwise it returns w.
func AtLevel(w io.Writer, level slog.Level) io.Writer {
	if j, ok := w.(journalWriter); ok {
		return journalWriter{j.journal, level}
	}
	return w
}

// NewHandler returns format's handler for w. If w is a Stream to the journal, each record has the priority of its level.
func NewHandler(w io.Writer, format func(io.Writer) slog.Handler) slog.Handler {
	j, ok := w.(journalWriter)
	if !ok {
		return format(w)
	}

	out := &recordWriter{journalWriter: j}
	return journalHandler{format(out), out}
}

// journal is a connection to journald.
type journal struct {
	mu     sync.Mutex
	out    io.Writer
	column int // bytes of text in the unfinished line
}

type journalWriter struct {
	journal *journal
	level   slog.Level
}

func (w journalWriter) Write(text []byte) (int, error) {
	j := w.journal
	j.mu.Lock()
	defer j.mu.Unlock()

	var out bytes.Buffer
	for _, b := range text {
		ends := b == '\n' || b == 0 // journald ends a line at either
		if !ends && j.column >= maxLine && (utf8.RuneStart(b) || j.column >= maxLine+utf8.UTFMax) {
			out.WriteByte('\n')
			j.column = 0
		}
		if j.column == 0 {
			out.WriteString(priority(w.level))
		}

		out.WriteByte(b)
		if j.column++; ends {
			j.column = 0
		}
	}

	if _, err := out.WriteTo(j.out); err != nil {
		return 0, err
	}
	return len(text), nil
}

// priority returns the prefix that sd-daemon(3) defines for a level.
func priority(level slog.Level) string {
	switch {
	case level >= slog.LevelError:
		return "<3>"
	case level >= slog.LevelWarn:
		return "<4>"
	case level >= slog.LevelInfo:
		return "<6>"
	}
	return "<7>"
}

// recordWriter has the level of the record that is being handled.
type recordWriter struct {
	journalWriter
	handling sync.Mutex
}

type journalHandler struct {
	slog.Handler
	out *recordWriter
}

func (h journalHandler) Handle(ctx context.Context, r slog.Record) error {
	h.out.handling.Lock()
	defer h.out.handling.Unlock()

	h.out.level = r.Level
	return h.Handler.Handle(ctx, r)
}

func (h journalHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return journalHandler{h.Handler.WithAttrs(attrs), h.out}
}

func (h journalHandler) WithGroup(name string) slog.Handler {
	return journalHandler{h.Handler.WithGroup(name), h.out}
}
