package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lmittmann/tint"
	"golang.org/x/term"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
)

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// newTerminalHandler returns the handler for the log of dev on a terminal.
func newTerminalHandler(w io.Writer, level slog.Level) slog.Handler {
	return terminalHandler{tint.NewTextHandler(w, &tint.Options{
		Level:      level,
		TimeFormat: time.TimeOnly,
		NoColor:    os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb",
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if level > slog.LevelDebug && isDetail(a) {
				return slog.Attr{}
			}
			return plainAttr(a)
		},
	})}
}

// isDetail reports whether a field says little about a node with one broker, which a developer is watching.
func isDetail(a slog.Attr) bool {
	switch a.Key {
	case "tenant":
		return a.Value.String() == "default"
	case "component":
		return a.Value.String() != "fold"
	}
	return a.Key == "client_id" || a.Key == "session_kept" || a.Key == "fence"
}

// tint passes escape sequences on to the terminal, even those that are written as \x1b, and may end a value at U+FFFD.
var terminalEscaper = strings.NewReplacer("\x1b", `\u001b`, `\x1b`, `\u001b`, "\uFFFD", `\ufffd`)

// plainAttr shortens an error, and keeps a value from controlling the terminal.
func plainAttr(a slog.Attr) slog.Attr {
	_, isLevel := a.Value.Any().(slog.Level)
	if kind := a.Value.Kind(); isLevel || a.Key == slog.MessageKey || kind != slog.KindString && kind != slog.KindAny {
		return a
	}

	text := fmt.Sprint(a.Value.Any())
	if a.Key == "err" || a.Key == "reason" {
		text = ops.WithoutCode(text)
	}
	return slog.String(a.Key, terminalEscaper.Replace(strings.ToValidUTF8(text, "\uFFFD")))
}

// terminalHandler prints an agent's output and the banner without quotes, so that they can be read and copied.
type terminalHandler struct{ slog.Handler }

func (h terminalHandler) Handle(ctx context.Context, r slog.Record) error {
	if text := banner(r); text != "" {
		return h.Handler.Handle(ctx, slog.NewRecord(r.Time, r.Level, text, r.PC))
	}

	short := slog.NewRecord(r.Time, r.Level, cmdkit.Escape(r.Message), r.PC)
	for a := range r.Attrs {
		if a.Key == "text" {
			short.Message += ": " + cmdkit.Escape(a.Value.String())
		} else {
			short.AddAttrs(a)
		}
	}
	return h.Handler.Handle(ctx, short)
}

// banner lays out the record of logBanner on several lines. It returns "" for any other record.
func banner(r slog.Record) string {
	attrs := slices.Collect(r.Attrs)
	if len(attrs) != 2 || attrs[0].Key != "console" || attrs[1].Key != "command" {
		return ""
	}

	console, command := cmdkit.Escape(attrs[0].Value.String()), cmdkit.Escape(attrs[1].Value.String())
	return fmt.Sprintf("the node has started\n\n  console: %s\n  %s:\n\n    %s\n", console, cmdkit.Escape(r.Message), command)
}

func (h terminalHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return terminalHandler{h.Handler.WithAttrs(attrs)}
}

func (h terminalHandler) WithGroup(name string) slog.Handler {
	return terminalHandler{h.Handler.WithGroup(name)}
}
