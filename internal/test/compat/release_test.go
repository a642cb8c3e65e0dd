package compat

import (
	"slices"
	"testing"

	"postrider/internal/test/released"
	"postrider/internal/test/testsize"
)

// release is a published version, with what these tests need to know about it.
type release struct {
	*released.Release

	// packages are the packages that other modules can import.
	packages []string

	// renamedTypes maps the current names of internal types to their names in this release. Another module cannot
	// spell those names, so only the members of these types must stay.
	renamedTypes map[string]string

	// createDatabases creates the node and the fold database that this release wrote.
	createDatabases func(binary)

	original, upgraded template
}

var (
	v010 = &release{
		Release:         released.V010,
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
		Release:         released.V020,
		createDatabases: func(b binary) { b.loadDumps(released.V020) },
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
		Release:         released.V030,
		createDatabases: func(b binary) { b.loadDumps(released.V030) },
		packages:        v020.packages,
	}
	v040 = &release{
		Release:         released.V040,
		createDatabases: func(b binary) { b.loadDumps(released.V040) },
		packages:        v030.packages,
	}
	v050 = &release{
		Release:         released.V050,
		createDatabases: func(b binary) { b.loadDumps(released.V050) },
		packages:        v040.packages,
	}

	// releases lists the oldest first.
	releases = []*release{v010, v020, v030, v040, v050}
)

func (r *release) atLeast(other *release) bool {
	return slices.Index(releases, r) >= slices.Index(releases, other)
}

// eachRelease runs a parallel subtest for each release.
func eachRelease(t *testing.T, test func(*testing.T, *release)) { releaseSet(releases).each(t, test) }

// sized returns the whole set for TEST_SIZE=full, and otherwise its oldest release, which needs the most upgrades.
func (set releaseSet) sized() releaseSet { return set[:testsize.Full(1, len(set))] }

// each runs a parallel subtest for each release of the set, or with -pin only for that one.
func (set releaseSet) each(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range set {
		if *pin != "" && *pin != r.Version {
			continue
		}
		t.Run(r.Version, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// in returns the released binary, set up to run in dir.
func (r *release) in(t testing.TB, dir string) binary {
	t.Helper()
	return binary{t, r.Binary(t), dir}
}
