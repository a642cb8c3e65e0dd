package sqlite

import (
	"context"
	"errors"
	"slices"
	"testing"
)

func TestSignalFollowsTheCommitOfItsUnit(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})

	var woken []string
	listen := func(name string, row int64) (stop func()) {
		return Listen(s, row, func(End) { woken = append(woken, name) })
	}
	signal := func(result error, want ...string) {
		t.Helper()
		woken = nil
		err := s.Write(t.Context(), func(_ context.Context, tx *Tx) error {
			Signal(s, tx, 1, End{})
			return result
		})
		if !errors.Is(err, result) || !slices.Equal(woken, want) {
			t.Errorf("the write has returned %v and woken %q, want %v and %q", err, woken, result, want)
		}
	}

	stopFirst, stopSecond, stopOther := listen("first", 1), listen("second", 1), listen("other", 2)
	signal(errors.New("refused"))
	signal(nil, "first", "second")

	stopFirst()
	signal(nil, "second")

	stopSecond()
	stopOther()
	signal(nil)
	if len(s.signals.byRow) != 0 {
		t.Errorf("rows without listeners remain: %v", s.signals.byRow)
	}
}
