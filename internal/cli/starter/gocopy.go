package starter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// CopyDir is the directory of a project that gets a copy of Postrider's source. The copy's go.mod keeps it out of ./...
const CopyDir = "third_party/postrider"

// ErrNotPostrider means that a repository has other contents than a [Checkout] needs.
var ErrNotPostrider = errors.New("the repository's default branch does not have Postrider with the package durable")

var (
	// remote matches what git takes for a URL, including the form HOST:PATH.
	remote = regexp.MustCompile(`^[^/]+:`)

	// credentials matches the parts of a URL that may be secret, and anyUserinfo finds one of them in a message.
	credentials = regexp.MustCompile(`^(?:[^/:]+://)?(.*@)?[^?]*(\?.*)?$`)
	anyUserinfo = regexp.MustCompile(`(\w+://)?[^\s'"]*@`)
)

// IsRepository reports whether source is a git URL or the path of a bare repository.
func IsRepository(source string) bool {
	if !exists(source) {
		return remote.MatchString(source)
	}
	return exists(filepath.Join(source, "HEAD")) && exists(filepath.Join(source, "objects"))
}

// WriteAppWithCopy is like [Checkout.WriteApp], but first copies the default branch of a repository into [CopyDir]. The
// copy has no .git, so the project's repository takes its files as its own, and needs no access to url.
func WriteAppWithCopy(ctx context.Context, dir, url string) (created []string, setup [][]string, err error) {
	target := filepath.Join(dir, CopyDir)
	if exists(target) {
		return nil, nil, fmt.Errorf("%s %w", target, ErrExists)
	}

	parents, err := makeDir(filepath.Dir(target))
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(target), removeEach(parents))
		}
	}()
	if err != nil {
		return nil, nil, err
	}

	c, err := copyRepository(ctx, url, target)
	if err != nil {
		return nil, nil, err
	}
	created, setup, err = c.WriteApp(dir)
	return append(created, target), setup, err
}

func copyRepository(ctx context.Context, url, target string) (Checkout, error) {
	url = strings.TrimPrefix(url, "git+") // as pip and npm write it

	// A shallow clone would be smaller, but not every server supports one.
	out, err := exec.CommandContext(ctx, "git", "clone", "--quiet", "--single-branch", "--", url, target).CombinedOutput()
	if err != nil {
		reason := strings.Join(strings.Fields(withoutCredentials(string(out), url)), " ")
		return Checkout{}, fmt.Errorf("git clone: %s", strings.TrimSuffix(err.Error()+": "+reason, ": "))
	}

	c, found := checkoutAt(target)
	if !found {
		return Checkout{}, ErrNotPostrider
	}
	return c, os.RemoveAll(filepath.Join(target, ".git"))
}

// withoutCredentials removes the user, the password and the query of url from a message, in which git or ssh may
// repeat them.
func withoutCredentials(message, url string) string {
	if parts := credentials.FindStringSubmatch(url); parts != nil {
		for _, secret := range parts[1:] {
			message = strings.ReplaceAll(message, secret, "")
		}
	}
	return anyUserinfo.ReplaceAllString(message, "$1") // they may also be decoded
}
