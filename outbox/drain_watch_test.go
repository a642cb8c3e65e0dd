package outbox

import (
	"context"
	"errors"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestWatchSeesARewindOfAnotherProcess(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	branch := b.root("t")
	b.fill(branch, 3)
	w, err := b.Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	}()
	rewound := func() bool {
		t.Helper()
		moved, err := w.Rewound(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return moved
	}
	if rewound() {
		t.Error("Rewound = true without a rewind")
	}
	b.fill(branch, 3)
	if rewound() {
		t.Error("a step is reported as a rewind")
	}
	b.rewind(branch, 2)
	if !rewound() {
		t.Error("a rewind by the same process was not detected")
	}
	if rewound() {
		t.Error("one rewind is reported twice")
	}
	other := &fixture{t: t, store: testkit.OpenStore(t, b.store.Path(), "n1", sqlite.Options{}), heads: b.heads, n: b.n}
	other.fill(branch, 1)
	if rewound() {
		t.Error("another process's step is reported as a rewind")
	}
	other.rewind(branch, 1)
	other.fill(branch, 1)
	if !rewound() {
		t.Error("a rewind by another process was not detected")
	}
	// Without a commit, Rewound reads only the data version. Closing the other statement proves that it is not used.
	if err := w.rewinds.Close(); err != nil {
		t.Fatal(err)
	}
	if rewound() {
		t.Error("Rewound = true without a rewind")
	}
	b.fill(branch, 1)
	if _, err := w.Rewound(t.Context()); err == nil {
		t.Error("after a commit the counter was not read")
	}
}

// A node can be stopped at any point of its startup.
func TestWatchCancelledWhileStarting(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for checks := int64(1); ; checks++ {
		ctx, cancel := context.WithCancel(t.Context())
		t.Cleanup(cancel)
		w, err := b.Watch(testkit.OnDoneCall(ctx, checks, cancel))
		if err == nil {
			err = w.Close()
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			t.Fatalf("cancelled at check %d: %v", checks, err)
		}
		if ctx.Err() == nil {
			return
		}
	}
}
