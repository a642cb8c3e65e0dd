package idempotency

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func render(n int64) Response { return Response{Status: 200, Body: fmt.Append(nil, n)} }

// addRow is a sample write. Its result is the number of committed writes.
func addRow(ctx context.Context, tx *sqlite.Tx) (int64, error) {
	_, id, err := tx.Exec(ctx, "INSERT INTO audit (at_us, action, subject) VALUES (0, '', '')")
	return id, err
}

func apply(ctx context.Context, store *sqlite.Store, key string) (Response, error) {
	action := func(ctx context.Context) (int64, error) { return Write(ctx, store, addRow) }
	return Do(ctx, store.Reader(), NewKey(key), action, render)
}

func expect(t *testing.T, store *sqlite.Store, key, want string) {
	t.Helper()
	if r, err := apply(t.Context(), store, key); err != nil || r.Status != 200 || string(r.Body) != want {
		t.Fatalf("key %s: %d %s, want 200 %s: %v", key, r.Status, r.Body, want, err)
	}
}

func TestKeySeparatesItsParts(t *testing.T) {
	if NewKey("ab", "c") == NewKey("a", "bc") {
		t.Error("two requests have one key")
	}
}

func TestActionRollsBackWithItsResponse(t *testing.T) {
	t.Parallel()
	var failed atomic.Bool
	broken := errors.New("broken")
	store := testkit.NewStore(t, sqlite.Options{BeforeStatement: func(query string) error {
		if strings.Contains(query, "INSERT INTO response") && !failed.Swap(true) {
			return broken
		}
		return nil
	}})

	if _, err := apply(t.Context(), store, "a"); !errors.Is(err, broken) {
		t.Fatal(err)
	}
	expect(t, store, "a", "1")
	expect(t, store, "a", "1")
}

func TestDuplicateThatMissedTheLookupRollsBack(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})

	_, err := Do(t.Context(), store.Reader(), NewKey("a"), func(ctx context.Context) (int64, error) {
		expect(t, store, "a", "1")
		return Write(ctx, store, addRow)
	}, render)
	if err == nil {
		t.Error("both requests were applied")
	}
	expect(t, store, "b", "2")
}

func TestResponsesExpire(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	age := func(d time.Duration) {
		err := store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "UPDATE response SET seen_us = seen_us - ?", d.Microseconds())
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	expect(t, store, "a", "1")
	age(retention - time.Hour)
	expect(t, store, "b", "2")
	expect(t, store, "a", "1")

	age(2 * time.Hour)
	expect(t, store, "c", "3")
	expect(t, store, "b", "2")
	expect(t, store, "a", "4")
}
