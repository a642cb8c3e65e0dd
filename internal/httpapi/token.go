package httpapi

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/http"
	"strings"

	"postrider/internal/secret"
)

const (
	minToken = 16
	maxToken = 4096 // well below what a header may have
)

// Token is the secret that a client of the inputs API shows. It keeps a hash only, so that nothing can print the secret.
type Token struct{ sum [sha256.Size]byte }

// ReadToken reads a token from a file: 16 to 4096 printable ASCII characters without spaces, and nothing else but one line
// end behind them, in a file as secret.Read wants it.
func ReadToken(path string) (*Token, error) {
	b, err := secret.ReadLine(path, maxToken+1)
	if err != nil {
		return nil, err
	}
	if len(b) < minToken || len(b) > maxToken {
		return nil, fmt.Errorf("%s: a token has %d to %d characters", path, minToken, maxToken)
	}
	for _, c := range b {
		if c <= ' ' || c > '~' {
			return nil, fmt.Errorf("%s: a token is one line of printable ASCII without spaces", path)
		}
	}
	return &Token{sha256.Sum256(b)}, nil
}

// allows compares hashes, of equal length, in constant time: how long it takes tells nothing of the token.
func (t *Token) allows(h http.Header) bool {
	if t == nil {
		return true
	}
	given := h.Values("Authorization")
	if len(given) != 1 {
		return false
	}
	scheme, token, _ := strings.Cut(given[0], " ")
	sum := sha256.Sum256([]byte(strings.TrimLeft(token, " ")))
	return strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(sum[:], t.sum[:]) == 1
}
