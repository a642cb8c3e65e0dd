package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/replay"
)

// replayProgress shows a bar on a terminal. Elsewhere it prints a line every few seconds, and with --all also at the start
// and the end.
type replayProgress struct {
	out  io.Writer
	bar  *progress
	all  bool
	last time.Time
}

func (p *replayProgress) show(runs, total, steps int64) {
	interval := 5 * time.Second
	if p.bar.terminal != nil {
		interval = 100 * time.Millisecond
	}
	if p.last.IsZero() && !p.all {
		p.last = time.Now()
	}
	if time.Since(p.last) < interval && (!p.all || runs < total) {
		return
	}

	p.last = time.Now()
	text := fmt.Sprintf("%d of %s, %s", runs, counted(total, "run"), counted(steps, "step"))
	if p.bar.terminal != nil {
		p.bar.show(runs, total, text)
	} else {
		fmt.Fprintf(p.out, "replay: %s\n", text)
	}
}

// codeLog is the log of the new code. It drops the lines below a level that may change, but shows each warning of a
// side effect once.
type codeLog struct {
	slog.Handler
	level  slog.Leveler
	warned *sync.Map
}

func (h codeLog) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo || h.Handler.Enabled(ctx, level)
}

func (h codeLog) Handle(ctx context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if text := attr.Value.String(); attr.Key == "text" && strings.HasPrefix(text, journal.SideEffectPrefix) {
			if _, repeated := h.warned.LoadOrStore(text, true); repeated {
				return nil
			}
			r.Level, r.Message = slog.LevelWarn, "a workflow has a side effect"
		}
	}

	if r.Level < h.level.Level() || !h.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h codeLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return codeLog{h.Handler.WithAttrs(attrs), h.level, h.warned}
}

func counted(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return number(n) + " " + noun
}

// printReplay prints the differences, then what was not compared, the warnings, and last the result. whole is false if the
// replay was cut short.
func (a *app) printReplay(r *replay.Report, whole bool) error {
	if a.output != "table" {
		return a.printJSON(ops.AppendJSON(nil, r))
	}

	var lines []string
	for _, d := range r.Differences {
		lines = append(append(lines, differenceLines(d)...), "")
	}
	for _, field := range slices.Sorted(maps.Keys(r.Omitted)) {
		lines = append(lines, fmt.Sprintf("%s: %s not shown; raise --limit", field,
			counted(r.Omitted[field], "other difference")), "")
	}

	for _, g := range r.Gaps {
		lines = append(lines, g.Agent+": not compared in "+extent(g.Occurrences),
			"  what      "+g.Text, "  where     "+places(g.Occurrences), "")
	}

	for _, w := range r.Warnings {
		lines = append(lines, w.Agent+": warning for "+extent(w.Occurrences),
			"  what      "+w.Text, "  where     "+places(w.Occurrences), "")
	}

	var text strings.Builder
	for _, line := range append(lines, replaySummary(r, whole)) {
		text.WriteString(cmdkit.Escape(line) + "\n")
	}
	_, err := io.WriteString(a.Stdout, text.String())
	return err
}

func differenceLines(d *replay.Difference) []string {
	title := d.Pattern + " " + d.Kind
	switch d.Kind {
	case replay.Missing:
		title = "agent missing"
	case replay.Journal:
		title = "journal rejected"
	case replay.Stranded:
		title = "stranded"
	case replay.Failed:
		title = "failed"
	}

	lines := []string{d.Agent + ": " + title + " in " + extent(d.Occurrences)}
	add := func(name, value string) {
		for line := range strings.Lines(value) {
			lines = append(lines, fmt.Sprintf("  %-10s%s", name, strings.TrimRight(line, "\r\n")))
			name = ""
		}
	}

	add("where", places(d.Occurrences))
	add("input", d.Input)
	if d.Path != d.Pattern {
		add("path", d.Path)
	}
	if d.Path != "" {
		recorded, replayed := replay.ShownValues(d.Recorded, d.Replayed)
		add("recorded", recorded)
		add("replayed", replayed)
	}
	add("error", d.Error)
	add("detail", d.Detail)
	return lines
}

func extent(o replay.Occurrences) string {
	if o.Steps == 0 {
		return counted(o.Runs, "run")
	}
	return counted(o.Steps, "step") + " of " + counted(o.Runs, "run")
}

// places lists the first places of a group, such as "run-1 step 2, 3, …" or "run-1 step 2, acme/run-2 step 1".
func places(o replay.Occurrences) string {
	var list []string
	for i, p := range o.Places {
		text := p.Run
		if p.Tenant != record.DefaultTenant {
			text = p.Tenant + "/" + text
		}

		switch {
		case p.Step == 0:
		case i > 0 && o.Runs == 1:
			text = number(p.Step)
		default:
			text += " step " + number(p.Step)
		}
		list = append(list, text)
	}

	if shown := int64(len(list)); shown < o.Runs || o.Places[0].Step > 0 && shown < o.Steps {
		list = append(list, "…")
	}
	return strings.Join(list, ", ")
}

func replaySummary(r *replay.Report, whole bool) string {
	text := fmt.Sprintf("checked %d of %s (%s, %s)", r.Checked, counted(r.Runs, "run"), counted(r.Steps, "step"),
		counted(r.Journals, "workflow journal"))
	if r.Unstarted > 0 {
		text += fmt.Sprintf(", %d without a step yet", r.Unstarted)
	}
	if len(r.Warnings) > 0 {
		text += ", " + counted(int64(len(r.Warnings)), "warning")
	}
	if !whole {
		text = "stopped early; " + text
	}

	switch {
	case r.Differing > 0:
		return text + ": differences in " + counted(r.Differing, "run")
	case r.Checked == 0:
		return text + ": nothing was compared"
	case !r.Complete:
		return text + ": no differences in what could be compared"
	}
	return text + ": no differences"
}
