package httpapi

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/http"
	"strings"

	"postrider/internal/secret"
)

const (
	minToken = 16
	maxToken = 4096 // well below the header size limit
)

// Token is the bearer token that clients of the inputs API must send. It stores only a hash, so it cannot print the secret.
type Token struct{ sum [sha256.Size]byte }

// ReadToken reads a token from a file. The file must contain 16 to 4096 printable ASCII characters without spaces;
// white space around them is ignored. secret.ReadLine describes the file's encoding and permissions.
func ReadToken(path string) (*Token, error) {
	b, err := secret.ReadLine(path)
	if err != nil {
		return nil, err
	}
	if b = bytes.TrimSpace(b); len(b) < minToken || len(b) > maxToken {
		return nil, fmt.Errorf("%s: token must be %d to %d characters long", path, minToken, maxToken)
	}
	for _, c := range b {
		if c <= ' ' || c > '~' {
			return nil, fmt.Errorf("%s: token must be one line of printable ASCII without spaces", path)
		}
	}
	return &Token{sha256.Sum256(b)}, nil
}

// allows reports whether the request has the token, as a bearer token or as the Basic password of any user. A nil Token allows
// every request. It compares fixed-length hashes in constant time, so timing reveals nothing about the token.
func (t *Token) allows(r *http.Request) bool {
	if t == nil {
		return true
	}
	given := r.Header.Values("Authorization")
	if len(given) != 1 {
		return false
	}
	_, token, ok := r.BasicAuth()
	if !ok {
		scheme, rest, _ := strings.Cut(given[0], " ")
		token, ok = strings.TrimLeft(rest, " "), strings.EqualFold(scheme, "Bearer")
	}
	sum := sha256.Sum256([]byte(token))
	return ok && subtle.ConstantTimeCompare(sum[:], t.sum[:]) == 1
}
