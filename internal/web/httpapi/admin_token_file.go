package httpapi

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Holder describes who has an admin token. The zero value has full access and no name.
type Holder struct {
	Name     string
	ReadOnly bool
}

// tokenEntry is one valid line of an admin token file.
type tokenEntry struct {
	Holder
	token Token
}

const fullAccess, readOnlyAccess = "full", "read-only"

// ErrTokenLine marks the errors that name a line of an admin token file.
var ErrTokenLine = errors.New("line")

// maxHolderName is in characters. As a repeat count in holderName, it would cost every process over a megabyte.
const maxHolderName = 64

var (
	holderName = regexp.MustCompile(`^[\pL\pN][\pL\pM\pN._@+-]*$`)
	lineBreak  = regexp.MustCompile(`\r\n?|\n`)
)

// parseAdminTokens returns the valid entries of a file, even if it also returns an error about another line. Errors
// quote nothing, because any word may be a token.
//
// A file of one word is a token without a name, whatever its characters. The other form has lines of ACCESS NAME TOKEN.
// The access comes first and is shorter than any token, so that a line that is cut short never grants more than the
// whole line (TestTruncatedFileGrantsNothingMore).
func parseAdminTokens(text string, input *Token) ([]tokenEntry, error) {
	if len(strings.Fields(text)) < 2 {
		entry, err := newTokenEntry(Holder{}, strings.TrimSpace(text), input)
		if err != nil {
			return nil, err
		}
		return []tokenEntry{entry}, nil
	}

	var entries []tokenEntry
	var numbers []int // the line of each entry
	var firstErr error
	first := true
	for i, line := range lineBreak.Split(text, -1) {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}

		entry, err := parseTokenLine(words, first, input)
		first = false
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("%w %d: %w", ErrTokenLine, i+1, err)
		}
		if entry != nil {
			entries, numbers = append(entries, *entry), append(numbers, i+1)
		}
	}

	entries, err := withoutDuplicates(entries, numbers)
	if firstErr != nil {
		return entries, firstErr
	}
	return entries, err
}

// parseTokenLine returns nil for a comment. The first line may be a token alone, so that lines can be appended to a
// file of one word.
func parseTokenLine(words []string, first bool, input *Token) (*tokenEntry, error) {
	if len(words) == 1 && words[0][0] == '#' && len(words[0]) >= minToken {
		return nil, errors.New("put a space after #, because this comment would be a token if the other lines were removed")
	}
	if i := slices.IndexFunc(words, func(w string) bool { return w[0] == '#' }); i >= 0 {
		words = words[:i]
	} else if first && len(words) == 1 && len(words[0]) >= minToken {
		words = []string{fullAccess, "", words[0]}
	}

	switch {
	case len(words) == 0:
		return nil, nil
	case len(words) != 3:
		return nil, fmt.Errorf("must have three words, ACCESS NAME TOKEN, but has %d", len(words))
	}

	access, name, token := strings.ToLower(words[0]), words[1], words[2]
	switch {
	case access != fullAccess && access != readOnlyAccess:
		return nil, fmt.Errorf("the first word must be %s or %s", fullAccess, readOnlyAccess)
	case strings.EqualFold(name, readOnlyAccess):
		return nil, errors.New("the second word must be a name, not an access")
	case len(name) >= max(len(token), minToken) && !strings.Contains(name, "@"): // the audit log would show the token
		return nil, errors.New("the token must follow the name, and be longer than it")
	case name != "" && (!holderName.MatchString(name) || utf8.RuneCountInString(name) > maxHolderName):
		return nil, errors.New("the name must start with a letter or digit, and have at most 64 letters, digits or . _ @ + -")
	}

	entry, err := newTokenEntry(Holder{Name: name, ReadOnly: access == readOnlyAccess}, token, input)
	if err != nil {
		return nil, err
	}
	return &entry, nil
}

func newTokenEntry(h Holder, text string, input *Token) (tokenEntry, error) {
	token, err := parseToken(text)
	if err != nil {
		return tokenEntry{}, err
	}
	if input.matches(text) {
		return tokenEntry{}, ErrSameToken
	}
	return tokenEntry{h, *token}, nil
}

// withoutDuplicates leaves out all entries that share a name or a token, because either one may be the outdated one.
func withoutDuplicates(entries []tokenEntry, numbers []int) (unique []tokenEntry, err error) {
	for i, e := range entries {
		duplicate := false
		for j, other := range entries {
			if j == i || e.token != other.token && !strings.EqualFold(e.Name, other.Name) {
				continue
			}

			shared := "name"
			if e.token == other.token {
				shared = "token"
			}
			if duplicate = true; err == nil {
				err = fmt.Errorf("%w %d: has the same %s as line %d", ErrTokenLine, numbers[j], shared, numbers[i])
			}
		}
		if !duplicate {
			unique = append(unique, e)
		}
	}
	return unique, err
}
