package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite/idempotency"
)

const (
	keyHeader = "Idempotency-Key"
	maxKey    = 512 // bytes, as for the ID of an input

	// duplicateTimeout limits how long a request waits for one with the same key.
	duplicateTimeout = time.Minute
)

// ActionKey returns the key of an operator action: its Idempotency-Key header, or else formKey, scoped to the method,
// the path, the query and the body. It returns the zero key if the request has neither.
func ActionKey(r *http.Request, formKey string, body []byte) (none idempotency.Key, _ *Problem) {
	given, p := headerKey(r.Header, "apply the action without a key")
	given = cmp.Or(given, formKey)
	if p != nil || given == "" {
		return none, p
	}

	if len(given) > maxKey {
		return none, BadField(keyHeader, "has %d bytes; 1 to %d are allowed", len(given), maxKey)
	}
	if err := record.CheckText(given); err != nil {
		return none, BadField(keyHeader, "%s", err)
	}

	return idempotency.NewKey(given, r.Method, r.URL.Path, r.URL.Query().Encode(), string(body)), nil
}

// LockKey waits until no other request with the key is in flight, so that a duplicate finds the stored response. A lock
// in memory is enough, because only one process serves a database. Call LockKey before UseDatabase, so that waiting
// duplicates hold no slot. The problem is a 503.
func (a *Access) LockKey(ctx context.Context, key idempotency.Key) (unlock func(), _ *Problem) {
	if key.IsZero() {
		return func() {}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, duplicateTimeout)
	defer cancel()

	done := make(chan struct{})
	for {
		other, inFlight := a.keysInFlight.LoadOrStore(key, done)
		if !inFlight {
			return func() {
				a.keysInFlight.Delete(key)
				close(done)
			}, nil
		}

		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, unavailable(reasonBusy, 5*time.Second, "a request with this %s is still in flight", keyHeader)
		}
	}
}

// headerKey returns the Idempotency-Key header, or "" if the header is absent. The value is either the bare key or a
// quoted string in which quotes and backslashes are escaped with a backslash. ifOmitted completes the error for an
// empty key.
func headerKey(h http.Header, ifOmitted string) (string, *Problem) {
	keys := h.Values(keyHeader)
	if len(keys) == 0 {
		return "", nil
	}
	if len(keys) > 1 {
		return "", BadField(keyHeader, "is given more than once")
	}
	id := keys[0]
	if strings.HasPrefix(id, `"`) {
		var err error
		if id, err = unquote(id); err != nil {
			return "", BadField(keyHeader, "%s", err)
		}
	}
	if id == "" {
		return "", BadField(keyHeader, "is empty; omit the header to %s", ifOmitted)
	}
	return id, nil
}

// unquote decodes a header value that starts with a double quote.
func unquote(quoted string) (string, error) {
	var text strings.Builder
	for rest := quoted[1:]; ; {
		n := strings.IndexAny(rest, `"\`)
		if n < 0 || rest[n] == '\\' && (n+1 == len(rest) || rest[n+1] != '"' && rest[n+1] != '\\') {
			return "", errors.New("the quoted string is unterminated, or a backslash is not followed by a quote or a backslash")
		}
		text.WriteString(rest[:n])
		if rest[n] == '"' {
			if n+1 < len(rest) {
				return "", errors.New("unexpected text follows the quoted string")
			}
			return text.String(), nil
		}
		text.WriteByte(rest[n+1])
		rest = rest[n+2:]
	}
}
