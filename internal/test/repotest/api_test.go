package repotest

import (
	"slices"
	"strings"
	"testing"
)

// A package that another module can import is either listed as API in docs/embedding.md, or says that it is no API.
func TestImportablePackagesAreListedOrNoAPI(t *testing.T) {
	_, section, _ := strings.Cut(read(t, "docs/embedding.md"), "\n## The API packages\n")
	section, _, _ = strings.Cut(section, "\n## ")
	firstColumn := strings.Join(matches(`(?m)^\|([^|]*)\|`, section), " ")
	listed := matches("`([^`]+)`", firstColumn)

	all := sources(t)
	for _, dir := range listed {
		if all[dir] == nil {
			t.Errorf("docs/embedding.md lists the package %s, which does not exist", dir)
		}
	}

	const disclaimer = "This package is no API"
	for dir, s := range all {
		if s.name == "main" || slices.Contains(strings.Split(dir, "/"), "internal") {
			continue
		}

		isAPI := slices.Contains(listed, dir)
		disclaims := slices.ContainsFunc(s.docs, func(file string) bool {
			comment, _, _ := strings.Cut(read(t, file), "\npackage ")
			return strings.Contains(comment, disclaimer)
		})
		switch {
		case isAPI && disclaims:
			t.Errorf("docs/embedding.md lists %s as API, but its comment says %q", dir, disclaimer)
		case !isAPI && !disclaims:
			t.Errorf("other modules can import %s; move it under internal, list it in docs/embedding.md, or say %q in its comment",
				dir, disclaimer)
		}
	}
}
