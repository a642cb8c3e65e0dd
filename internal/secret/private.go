package secret

import (
	"context"
	"log/slog"
)

// Private is the value of a log attribute whose text may quote a user's data, such as that of an exception. A log shows
// only the summary, unless its logger comes from Revealing.
type Private struct{ Summary, Text string }

// LogValue returns the summary.
func (p Private) LogValue() slog.Value { return slog.StringValue(p.Summary) }

// Revealing returns a logger for development, which shows the text of each Private in a record.
func Revealing(log *slog.Logger) *slog.Logger { return slog.New(revealing{log.Handler()}) }

type revealing struct{ slog.Handler }

func (h revealing) WithAttrs(a []slog.Attr) slog.Handler { return revealing{h.Handler.WithAttrs(a)} }
func (h revealing) WithGroup(name string) slog.Handler   { return revealing{h.Handler.WithGroup(name)} }

func (h revealing) Handle(ctx context.Context, r slog.Record) error {
	out := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		if p, ok := a.Value.Any().(Private); ok {
			a.Value = slog.StringValue(p.Text)
		}
		out.AddAttrs(a)
	}
	return h.Handler.Handle(ctx, out)
}
