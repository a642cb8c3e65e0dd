package sqlite

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
)

func TestErasingEndsWithItsFunction(t *testing.T) {
	t.Parallel()
	const on, fast = 1, 2
	s := mustOpenNode(t, filepath.Join(t.TempDir(), "n.db"))
	for _, result := range []error{nil, errors.New("failed")} {
		mustWrite(t, s, func(ctx context.Context, tx *Tx) error {
			want := func(mode int) {
				var got int
				if err := tx.Get(ctx, "SELECT * FROM pragma_secure_delete", nil, &got); err != nil || got != mode {
					t.Errorf("secure_delete is %d, %v; want %d", got, err, mode)
				}
			}

			want(fast)
			if err := Erasing(ctx, tx, func() error { want(on); return result }); !errors.Is(err, result) {
				t.Errorf("got %v, want %v", err, result)
			}
			want(fast)
			return nil
		})
	}
}
