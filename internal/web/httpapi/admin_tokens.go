package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/internal/retry"
	"postrider/internal/secret"
)

// AdminTokens are the tokens in an admin token file. Each lookup reads the file, so a change applies to the next request.
// Only the valid lines of the present file grant access; nothing falls back to an earlier version, which may have a
// holder who has been removed. The methods are safe for concurrent use.
type AdminTokens struct {
	path  string // "" if the file cannot be read twice
	input *Token
	log   *slog.Logger

	mu      sync.Mutex
	content tokenFileContent
	fault   error          // why content is not entirely valid
	holders []*admission   // includes ended ones while there is a fault, so that their sessions can resume
	seen    map[Token]bool // every token that has been valid in this process
}

// tokenFileContent is the outcome of reading the file.
type tokenFileContent struct {
	text string
	err  error
}

func (c tokenFileContent) equal(other tokenFileContent) bool {
	return c.text == other.text && fmt.Sprint(c.err) == fmt.Sprint(other.err)
}

// admission is a token's access, for as long as its line is in the file. A nil admission stands for open access.
type admission struct {
	tokenEntry
	origin *admission      // what sessions refer to: the first admission of the line since a valid file last lacked it
	alive  context.Context // ends when the line is gone
	end    context.CancelFunc
}

// ReadAdminTokens reads a file in the format of docs/reference/http.md, and fails unless all of it is valid. No token in
// it may equal input, which may be nil.
func ReadAdminTokens(path string, input *Token, log *slog.Logger) (*AdminTokens, error) {
	text, err := secret.ReadText(path)
	if err != nil {
		return nil, err
	}
	entries, err := parseAdminTokens(text, input)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	t := &AdminTokens{input: input, log: log.With("component", "http"), seen: map[Token]bool{}}
	t.content.text = text
	t.admit(entries)
	t.warnOfCommentedToken()

	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && !isDescriptor(path) {
		t.path, _ = filepath.Abs(path) // an embedding program may change its directory
	}
	return t, nil
}

func isDescriptor(path string) bool {
	return path == "/dev/stdin" || strings.HasPrefix(path, "/dev/fd/")
}

// Health is a readiness check. Its detail is public, so the log has the cause.
func (t *AdminTokens) Health(context.Context) (degraded string, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.fault != nil {
		return "the admin token file is not valid, so holders may be locked out and a restart would fail; see the log", nil
	}
	return "", nil
}

// lookUp returns the admission of a token, or nil. seen reports whether the token is or has been valid. Only hashes are
// compared, so timing reveals nothing about a token.
func (t *AdminTokens) lookUp(given string) (_ *admission, seen bool) {
	if t == nil || given == "" {
		return nil, false
	}
	token := hashToken(given)
	found := t.find(func(a *admission) bool { return a.token == token })

	t.mu.Lock()
	defer t.mu.Unlock()
	return found, t.seen[token]
}

// find returns the first current admission that matches, or nil.
func (t *AdminTokens) find(matches func(*admission) bool) *admission {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()

	t.refresh()
	for _, a := range t.holders {
		if a.alive.Err() == nil && matches(a) {
			return a
		}
	}
	return nil
}

// watch applies changes until ctx ends, so that they reach open streams even if no request arrives.
func (t *AdminTokens) watch(ctx context.Context) {
	for retry.Sleep(ctx, tokenFilePoll) {
		t.mu.Lock()
		t.refresh()
		t.mu.Unlock()
	}
}

// refresh applies the present content of the file.
func (t *AdminTokens) refresh() {
	if t.path == "" {
		return
	}
	content := t.readSettled()
	if content.equal(t.content) {
		return
	}
	t.content = content

	// A program may write one token to a temporary file, and delete that after the start.
	if errors.Is(content.err, os.ErrNotExist) && t.fault == nil && len(t.holders) == 1 && t.holders[0].Name == "" {
		t.log.Warn("the admin token file is gone, but its only token stays valid", "file", t.path,
			"hint", "to revoke the token, write another one to the file")
		return
	}

	var entries []tokenEntry
	if t.fault = content.err; t.fault == nil {
		entries, t.fault = parseAdminTokens(content.text, t.input)
	}
	t.admit(entries)
	t.warnOfCommentedToken()

	if t.fault != nil {
		t.log.Error("the admin token file is not valid; only its valid lines grant access, and a restart would fail",
			"file", t.path, "err", t.fault, "holders", describeHolders(entries))
	} else {
		t.log.Info("admin tokens changed", "file", t.path, "holders", describeHolders(entries))
	}
}

// readSettled reads the file. After a change, it waits until two reads agree and have content, because most programs empty
// a file before they write it. Requests wait meanwhile, for at most maxSettleReads pauses.
func (t *AdminTokens) readSettled() tokenFileContent {
	previous, content := t.content, t.read()
	for range maxSettleReads {
		if content.equal(t.content) || content.equal(previous) && content.text != "" {
			break
		}
		time.Sleep(tokenFileSettle) //nolint:forbidigo // this polls until a deadline, for all requests that wait for the lock
		previous, content = content, t.read()
	}
	return content
}

func (t *AdminTokens) read() (c tokenFileContent) {
	if info, err := os.Stat(t.path); err == nil && !info.Mode().IsRegular() { // a pipe would block every request
		return tokenFileContent{err: fmt.Errorf("%s is not a regular file", t.path)}
	}
	c.text, c.err = secret.ReadText(t.path)
	return c
}

// admit makes entries the current ones, and ends the requests of all others.
func (t *AdminTokens) admit(entries []tokenEntry) {
	var holders []*admission
	earlier := map[tokenEntry]*admission{}
	for _, a := range t.holders {
		if earlier[a.tokenEntry] = a; !slices.Contains(entries, a.tokenEntry) {
			if a.end(); t.fault != nil {
				holders = append(holders, a)
			}
		}
	}

	for _, e := range entries {
		a := earlier[e]
		if a == nil || a.alive.Err() != nil {
			next := &admission{tokenEntry: e}
			next.origin = next
			if a != nil {
				next.origin = a.origin
			}
			next.alive, next.end = context.WithCancel(context.Background())
			a = next
		}
		holders, t.seen[e.token] = append(holders, a), true
	}
	t.holders = holders
}

func (t *AdminTokens) warnOfCommentedToken() {
	if words := strings.Fields(t.content.text); len(words) == 1 && words[0][0] == '#' && t.fault == nil {
		t.log.Warn("the admin token starts with #; a file of one word is a token, not a comment",
			"hint", "to revoke a token, delete it")
	}
}

func describeHolders(entries []tokenEntry) string {
	var names []string
	for _, e := range entries {
		name := cmp.Or(e.Name, "(no name)")
		if e.ReadOnly {
			name += " (" + readOnlyAccess + ")"
		}
		names = append(names, name)
	}
	return strings.Join(names, ", ")
}
