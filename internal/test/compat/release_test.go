package compat

import (
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A release is a published version, with which the current one must stay compatible.
type release struct {
	version, commit string

	// packages are the packages that other modules can import.
	packages []string

	// renamedTypes maps the current names of internal types to their names in this release. Another module cannot
	// spell those names, so only the members of these types must stay.
	renamedTypes map[string]string

	// createDatabases creates the node and the fold database that this release wrote.
	createDatabases func(binary)

	building sync.Mutex
}

var (
	v010 = &release{
		version:         "0.1.0",
		commit:          "ff44241bedc14bb0da0539f9aa2ff3487fcfa130",
		createDatabases: binary.createVersion3,
		packages:        []string{"executor", "fold", "outbox", "relay"},
		renamedTypes: map[string]string{
			"control.Cursor":  "record.Cursor",
			"control.Head":    "record.Head",
			"control.Heads":   "record.Heads",
			"control.Hole":    "record.Hole",
			"control.Range":   "record.Range",
			"ingress.Inbound": "record.Inbound",
			"ingress.Rule":    "record.Rule",
			"ingress.Ingress": "record.Inlets",
		},
	}
	v020 = &release{
		version:         "0.2.0",
		commit:          "075a12eb6aa9107900da7b1b8042da656122abdd",
		createDatabases: func(b binary) { b.loadDumps("0.2.0") },
		packages: []string{
			"executor", "fold", "outbox", "relay",
			"node", "agent", "executor/query", "executor/admin", "executor/runner",
		},
		renamedTypes: map[string]string{
			"control.Birth":     "record.Birth",
			"control.Confirmed": "record.Confirmed",
			"control.Cursor":    "record.Cursor",
			"control.Gone":      "record.Gone",
			"control.Head":      "record.Head",
			"control.Heads":     "record.Heads",
			"control.Hole":      "record.Hole",
			"control.NameSpan":  "record.NameSpan",
			"control.Range":     "record.Range",
			"control.Scope":     "record.Scope",
			"control.Sync":      "record.Sync",
			"ingress.Inbound":   "record.Inbound",
			"ingress.Ingress":   "record.Ingress",
			"ingress.Rule":      "record.Rule",
		},
	}
	v030 = &release{
		version:         "0.3.0",
		commit:          "3ce5a73d393df5fa1c2ae11168e650055a38cc34",
		createDatabases: func(b binary) { b.loadDumps("0.3.0") },
		packages:        v020.packages,
	}

	// releases lists the oldest first.
	releases = []*release{v010, v020, v030}
)

func (r *release) atLeast(other *release) bool {
	return slices.Index(releases, r) >= slices.Index(releases, other)
}

// eachRelease runs a parallel subtest for each release.
func eachRelease(t *testing.T, test func(*testing.T, *release)) { releaseSet(releases).each(t, test) }

// each runs a parallel subtest for each release of the set, or with -pin only for that one.
func (set releaseSet) each(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range set {
		if *pin != "" && *pin != r.version {
			continue
		}
		t.Run(r.version, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// in returns the released binary, set up to run in dir. It is built from the git history, once for each Go version and
// platform, and kept in the user's cache directory.
func (r *release) in(t testing.TB, dir string) binary {
	t.Helper()
	r.building.Lock()
	defer r.building.Unlock()

	key := strings.Join([]string{r.commit, runtime.Version(), runtime.GOOS, runtime.GOARCH}, "-")
	path := filepath.Join(cacheDir(t), url.PathEscape(key), "postrider")
	if _, err := os.Stat(path); err != nil {
		r.build(t, path)
	}
	return binary{t, path, dir}
}

// build renames the finished binary to path, so that concurrent test runs never see a partial file.
func (r *release) build(t testing.TB, path string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	staging, err := os.MkdirTemp(filepath.Dir(path), "build-")
	must(t, err)
	defer os.RemoveAll(staging)

	// GOFLAGS is replaced because it is not part of the cache key.
	must(t, runTool(r.extract(t), "env", "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false", "GOWORK=off",
		"go", "build", "-trimpath", "-ldflags=-s -w", "-o", staging, "."))
	must(t, os.Rename(filepath.Join(staging, "postrider"), path))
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

// extract returns a temporary directory with the release's source.
func (r *release) extract(t testing.TB) string {
	t.Helper()
	archive, source := filepath.Join(t.TempDir(), "source.tar"), t.TempDir()
	if err := runTool(repoRoot, "git", "archive", "-o", archive, r.commit); err != nil {
		t.Fatalf("this test needs %s in the git history; in a shallow clone, run git fetch --unshallow\n%v", r.version, err)
	}
	must(t, runTool(source, "tar", "-xf", archive))
	return source
}
