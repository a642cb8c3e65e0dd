package outbox

import (
	"fmt"

	"postrider/internal/sqlite"
)

// AddRunWithEvents lets the example use the tests' fixture. If it imported the executor instead, Go would compile that
// package again for this test binary.
func AddRunWithEvents(store *sqlite.Store, types ...string) {
	b := &fixture{Outbox: New(store, "edge-1"), t: panicOnFailure{}, store: store, heads: map[int64]Head{}}
	branch := b.root("default")
	for _, eventType := range types {
		r := event("null")
		r.Type = eventType
		b.add(branch, r)
	}
}

type panicOnFailure struct{}

func (panicOnFailure) Helper() {}

func (panicOnFailure) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
