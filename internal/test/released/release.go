// Package released gives tests the published versions of Postrider: the source and the binary of the last one, from the git
// history, its pin in testdata/compat, and the data of every version in testdata/stored. Package compat describes those files.
package released

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// repoRoot is relative to a package in internal/test.
const repoRoot = "../../.."

// A Release is a published version.
type Release struct {
	Version string

	commit   string
	building sync.Mutex
}

// The releases.
var (
	V010 = &Release{Version: "0.1.0", commit: "ff44241bedc14bb0da0539f9aa2ff3487fcfa130"}
	V020 = &Release{Version: "0.2.0", commit: "075a12eb6aa9107900da7b1b8042da656122abdd"}
	V030 = &Release{Version: "0.3.0", commit: "3ce5a73d393df5fa1c2ae11168e650055a38cc34"}
	V040 = &Release{Version: "0.4.0", commit: "bf652badfe1cc69dcccdb052a8fdc276baaf957c"}
	V050 = &Release{Version: "0.5.0", commit: "32fd5ea9af99241070f136e7e11e9f378794692f"}
	V060 = &Release{Version: "0.6.0", commit: "195fe4191c4122b47ba96b6815d978b44c6f3ff0"}
)

var (
	// All lists the oldest first. The stored data of each must open.
	All = []*Release{V010, V020, V030, V040, V050, V060}

	// Last is the release whose programs must keep working. It is the only one that tests build and run.
	Last = All[len(All)-1]
)

// AtLeast reports whether the release is first or a later one.
func (r *Release) AtLeast(first *Release) bool {
	return slices.Index(All, r) >= slices.Index(All, first)
}

// Since returns first and all later releases, or with -pin only the last.
func Since(first *Release) []*Release {
	if *Pin {
		first = Last
	}
	return All[slices.Index(All, first):]
}

// Binary returns the path of the released binary. It is built once for each Go version and platform, and kept in the
// user's cache directory.
func (r *Release) Binary(t testing.TB) string {
	t.Helper()
	r.building.Lock()
	defer r.building.Unlock()

	key := strings.Join([]string{r.commit, runtime.Version(), runtime.GOOS, runtime.GOARCH}, "-")
	path := filepath.Join(cacheDir(t), url.PathEscape(key), "postrider")
	if _, err := os.Stat(path); err != nil {
		r.build(t, path)
	}
	return path
}

// build renames the finished binary to path, so that concurrent test runs never see a partial file.
func (r *Release) build(t testing.TB, path string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	staging, err := os.MkdirTemp(filepath.Dir(path), "build-")
	must(t, err)
	defer func() { _ = os.RemoveAll(staging) }()

	Build(t, r.Extract(t), ".", filepath.Join(staging, "postrider"))
	must(t, os.Rename(filepath.Join(staging, "postrider"), path))
}

// Build compiles a main package of an extracted release. It has the settings of make build, so that the dependencies are
// compiled only once. GOFLAGS is replaced because it is not part of Binary's cache key.
func Build(t testing.TB, source, pkg, path string) {
	t.Helper()
	must(t, runTool(source, "env", "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false", "GOWORK=off", "go", "build", "-trimpath",
		"-tags=nethttpomithttp2", "-gcflags=all=-dwarf=false", "-ldflags=-s -w", "-o", path, pkg))
}

// cacheDir falls back to a temporary directory if the user has no cache directory.
func cacheDir(t testing.TB) string {
	cache, err := os.UserCacheDir()
	dir := filepath.Join(cache, "postrider-releases")
	if err != nil || os.MkdirAll(dir, 0o700) != nil {
		return t.TempDir()
	}
	return dir
}

// Extract returns a temporary directory with the release's source, or only with some paths of it.
func (r *Release) Extract(t testing.TB, paths ...string) string {
	t.Helper()
	archive, source := filepath.Join(t.TempDir(), "source.tar"), t.TempDir()
	args := []string{"-c", `git -C "$(git rev-parse --show-toplevel)" archive -o "$@"`, "sh", archive, r.commit}
	if err := runTool("", "sh", append(args, paths...)...); err != nil {
		t.Fatalf("this test needs %s in the git history; in a shallow clone, run git fetch --unshallow\n%v", r.Version, err)
	}
	must(t, runTool(source, "tar", "-xf", archive))
	return source
}

func runTool(dir, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
