package compat

import (
	"testing"

	"postrider/internal/test/released"
	"postrider/internal/test/testsize"
)

// release is a published version's stored data.
type release struct {
	*released.Release

	original, upgraded template
}

// stored has each release, so that all tests share its templates.
var stored = func() map[*released.Release]*release {
	all := map[*released.Release]*release{}
	for _, r := range released.All {
		all[r] = &release{Release: r}
	}
	return all
}()

var (
	v010 = stored[released.V010]
	v020 = stored[released.V020]
	v030 = stored[released.V030]
	v040 = stored[released.V040]
	v050 = stored[released.V050]
	last = stored[released.Last]
)

// releaseSet is the releases whose data has a feature.
type releaseSet []*release

// since returns first and all later releases, or with -pin only the last.
func since(first *release) (set releaseSet) {
	for _, r := range released.Since(first.Release) {
		set = append(set, stored[r])
	}
	return set
}

// sized returns the whole set for TEST_SIZE=full, and otherwise its oldest release, which needs the most upgrades.
func (set releaseSet) sized() releaseSet { return set[:testsize.Full(1, len(set))] }

// each runs a parallel subtest for each release of the set.
func (set releaseSet) each(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range set {
		t.Run(r.Version, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// lastRelease returns the released binary, set up to run in dir.
func lastRelease(t testing.TB, dir string) binary {
	t.Helper()
	return binary{t, last.Binary(t), dir}
}
