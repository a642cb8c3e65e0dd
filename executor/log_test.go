package executor

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"postrider/internal/sqlite"
)

func TestStepsThatCannotBeStoredAreOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		n := newNode(t, one(adder), Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		n.send("a", "r", "", "1")
		for range 3 {
			n.before = func(string) error { n.before = nil; return sqlite.ErrFull }
			n.work(t.Context(), 1, &worker{pool: newPool(nil, 1, 1)})
		}
		if strings.Count(log.String(), "step could not be stored") != 1 {
			t.Errorf("log: %s", &log)
		}
	})
}
