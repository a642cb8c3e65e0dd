// Package idempotency applies an operator action once per idempotency key. It owns table response in the databases of
// nodes and folds.
//
// An HTTP handler calls the action through Do. The action commits through Write, which stores the response in the same
// transaction, so a crash keeps both or neither. An action that fails, or that rolls back as a dry run does, stores
// nothing. An action that works in batches stores the response with its last batch.
//
// The key travels from Do to Write in the context, because the actions are public functions with fixed signatures.
package idempotency

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/internal/operator"
	"postrider/internal/sqlite"
)

const (
	// retention is the minimum time for which a response is kept, in observed time.
	retention = 7 * 24 * time.Hour

	// expiredPerSave limits the expired responses that storing a new one deletes. Only storing makes the table grow, so
	// it needs no background task.
	expiredPerSave = 16
)

// Key identifies a request that has an idempotency key. The zero value stands for a request without one.
type Key [sha256.Size]byte

// NewKey hashes the parts of a request, which include the client's key.
func NewKey(parts ...string) Key {
	hash := sha256.New()
	for _, part := range parts {
		fmt.Fprintf(hash, "%d:%s", len(part), part)
	}
	return Key(hash.Sum(nil))
}

// IsZero reports whether the request has no idempotency key.
func (k Key) IsZero() bool { return k == Key{} }

// Response is what a request and each of its repeats receive.
type Response struct {
	Status int
	Body   []byte // must not be nil
}

// pending is a request whose response is still to be stored.
type pending struct {
	key    Key
	render func(result any) (Response, error)
}

type contextKey struct{}

func pendingOf(ctx context.Context) *pending {
	p, _ := ctx.Value(contextKey{}).(*pending)
	return p
}

// Do returns the response that db has stored for key. If there is none, it calls action and renders the result. render
// also runs inside the action's transaction, so it must be a pure function.
//
// The caller should not run two calls with one key at once. If it does, the last transaction of the slower one fails.
func Do[T any](
	ctx context.Context, db *sql.DB, key Key, action func(context.Context) (T, error), render func(T) Response,
) (Response, error) {
	if !key.IsZero() {
		stored, err := lookUp(ctx, db, key)
		if !errors.Is(err, sql.ErrNoRows) {
			return stored, err
		}

		ctx = context.WithValue(ctx, contextKey{}, &pending{key, func(result any) (Response, error) {
			return render(result.(T)), nil
		}})
	}

	result, err := action(ctx)
	if err != nil {
		return Response{}, err
	}
	return render(result), nil
}

// Then calls action and passes its result through finish, which may convert or refuse it. With a key, finish also runs
// inside the action's last transaction, so it must be a pure function.
func Then[From, To any](
	ctx context.Context, action func(context.Context) (From, error), finish func(From) (To, error),
) (none To, _ error) {
	if p := pendingOf(ctx); p != nil {
		ctx = context.WithValue(ctx, contextKey{}, &pending{p.key, func(result any) (Response, error) {
			finished, err := finish(result.(From))
			if err != nil {
				return Response{}, err
			}
			return p.render(finished)
		}})
	}

	result, err := action(ctx)
	if err != nil {
		return none, err
	}
	return finish(result)
}

// HasKey reports whether the action must store a response, even if it has nothing else to write.
func HasKey(ctx context.Context) bool { return pendingOf(ctx) != nil }

// WithoutKey returns the context for a part of an action that is not its last.
func WithoutKey(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, (*pending)(nil))
}

// Write runs the only transaction of an action. If ctx has a key, it also stores the response for the unit's result.
// The unit's context has the operator's name from ctx.
func Write[T any](
	ctx context.Context, store *sqlite.Store, unit func(context.Context, *sqlite.Tx) (T, error),
) (T, error) {
	return WriteBatch(ctx, store, func(ctx context.Context, tx *sqlite.Tx) (T, bool, error) {
		result, err := unit(ctx, tx)
		return result, true, err
	})
}

// WriteBatch is Write for one of several transactions. The unit returns the result of the whole action so far, and
// reports whether this batch is the last.
func WriteBatch[T any](
	ctx context.Context, store *sqlite.Store, unit func(context.Context, *sqlite.Tx) (_ T, last bool, _ error),
) (none T, _ error) {
	p, name := pendingOf(ctx), operator.Name(ctx) // a unit's context is not the caller's

	var result T
	err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		var last bool
		result, last, err = unit(operator.With(ctx, name), tx)
		if err != nil || !last || p == nil {
			return err
		}
		return p.save(ctx, tx, result)
	})
	if err != nil {
		return none, err
	}
	return result, nil
}

func lookUp(ctx context.Context, db *sql.DB, key Key) (r Response, err error) {
	err = db.QueryRowContext(ctx, "SELECT status, body FROM response WHERE request = ?", key[:]).Scan(&r.Status, &r.Body)
	if err != nil {
		return Response{}, fmt.Errorf("look up idempotency key: %w", err)
	}
	return r, nil
}

func (p *pending) save(ctx context.Context, tx *sqlite.Tx, result any) error {
	r, err := p.render(result)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, `
		DELETE FROM response
		WHERE id IN (SELECT id FROM response ORDER BY id LIMIT ?2)
			AND seen_us < `+sqlite.ObservedNowSQL+` - ?3`,
		tx.SteadyUS, expiredPerSave, retention.Microseconds())
	if err != nil {
		return fmt.Errorf("delete expired responses: %w", err)
	}

	_, _, err = tx.Exec(ctx, `
		INSERT INTO response (request, seen_us, status, body)
		VALUES (?2, `+sqlite.ObservedNowSQL+`, ?3, ?4)`,
		tx.SteadyUS, p.key[:], r.Status, r.Body)
	if err != nil {
		return fmt.Errorf("store response: %w", err)
	}
	return nil
}
