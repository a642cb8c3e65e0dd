package compat

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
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

	build build
}

var (
	v010 = &release{
		version:  "0.1.0",
		commit:   "ff44241bedc14bb0da0539f9aa2ff3487fcfa130",
		packages: []string{"executor", "fold", "outbox", "relay"},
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
		version: "0.2.0",
		commit:  "075a12eb6aa9107900da7b1b8042da656122abdd",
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

	// releases lists the oldest first.
	releases = []*release{v010, v020}
)

// extract returns a directory with the source of a commit. It stays in the user's cache directory, because Go's
// build cache reuses a compiled package only for the same path.
func extract(t testing.TB, commit string) string {
	archive := filepath.Join(t.TempDir(), "release.tar")
	if err := runTool(repoRoot, "git", "archive", "-o", archive, commit); err != nil {
		t.Fatalf("this test needs commit %.7s in the git history; in a shallow clone, run git fetch --unshallow\n%v", commit, err)
	}
	cache, err := os.UserCacheDir()
	if err != nil || os.MkdirAll(cache, 0o700) != nil {
		cache = t.TempDir()
	}
	staging, err := os.MkdirTemp(cache, "postrider-")
	must(t, err)
	defer os.RemoveAll(staging)
	must(t, runTool(staging, "tar", "-xf", archive))
	source := filepath.Join(cache, "postrider-"+commit)
	if err := os.Rename(staging, source); !errors.Is(err, fs.ErrExist) {
		must(t, err)
	}
	return source
}
