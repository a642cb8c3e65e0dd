package sqlite

import (
	"context"
	"testing"

	"modernc.org/sqlite"
)

func TestStatementsAreCompiledOnce(t *testing.T) {
	t.Parallel()
	compiled := 0
	count := func(action sqlite.AuthorizerActionCode, _, _, _, _ string) sqlite.AuthorizerReturnCode {
		if action == sqlite.AuthSelect {
			compiled++
		}
		return sqlite.AuthorizerOK
	}
	err := newStore(t, Options{}).Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		err := tx.conn.Raw(func(c any) error { return c.(sqlite.AuthorizerRegisterer).RegisterAuthorizer(count) })
		for limit := 1; limit < 5 && err == nil; limit++ {
			err = tx.Get(ctx, "SELECT id FROM meta LIMIT ?", []any{limit}, new(int64))
		}
		return err
	})
	if err != nil || compiled != 1 {
		t.Errorf("compiled %d times: %v", compiled, err)
	}
}
