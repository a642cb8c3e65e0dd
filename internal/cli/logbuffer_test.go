package cli

import (
	"bytes"
	"log/slog"
	"testing"
)

func TestWarningsAreBufferedUntilFlush(t *testing.T) {
	var out bytes.Buffer
	log, flush := bufferWarnings(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})))
	log = log.With("component", "store").WithGroup("g")
	log.Warn("the disk is too full", "n", 1)
	log.Debug("no")
	log.Error("commit outcome is unknown")
	const failed = "level=ERROR msg=\"commit outcome is unknown\" component=store\n"
	if out.String() != failed {
		t.Errorf("before flush: %s", out.String())
	}
	flush()
	flush()
	if want := failed + "level=WARN msg=\"the disk is too full\" component=store g.n=1\n"; out.String() != want {
		t.Errorf("after flush: %s", out.String())
	}
}
