package cli

import (
	"context"
	"log/slog"
	"strings"
)

// name returns the name of the root command, which must be one word.
func (a *app) name() string {
	if a.program == nil {
		return "postrider"
	}
	return strings.ReplaceAll(a.programFile, " ", "-")
}

// named puts the program's name into the commands that a text suggests. The text must be ours, apart from names and
// quoted strings, which stay as they are. Errors and health checks may quote an agent, so they do not pass through here.
func (a *app) named(text string) string {
	if a.suggestion == nil {
		return text
	}

	return a.suggestion.ReplaceAllStringFunc(text, func(match string) string {
		if match[0] == '"' {
			return match
		}
		return strings.Replace(match, "postrider", shellQuote(a.programFile), 1)
	})
}

// namedLog applies named to the log's messages, which are constants, and to its hints.
type namedLog struct {
	slog.Handler
	named func(string) string
}

func (h namedLog) Handle(ctx context.Context, r slog.Record) error {
	renamed := slog.NewRecord(r.Time, r.Level, h.named(r.Message), r.PC)
	for a := range r.Attrs {
		if a.Key == "hint" {
			a.Value = slog.StringValue(h.named(a.Value.String()))
		}
		renamed.AddAttrs(a)
	}
	return h.Handler.Handle(ctx, renamed)
}

func (h namedLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return namedLog{h.Handler.WithAttrs(attrs), h.named}
}

func (h namedLog) WithGroup(name string) slog.Handler {
	return namedLog{h.Handler.WithGroup(name), h.named}
}
