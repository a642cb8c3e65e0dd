package repotest

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// mapped lists the packages whose doc.go must have both sections below. Any other package is checked if it has the first.
var mapped = []string{"executor", "fold", "outbox", "relay"}

// A package comment guides a new reader with two sections of indented lines:
//
//	# Read first    FUNCTION  FILE  what it does; a method is TYPE.METHOD
//	# Files         FILE  what it contains; FILE may be a pattern with *
func TestPackageCommentsMapTheirFiles(t *testing.T) {
	for dir, s := range sources(t) {
		for _, doc := range s.docs {
			comment, _, _ := strings.Cut(read(t, doc), "\npackage ")
			functions, files := docSection(comment, "Read first"), docSection(comment, "Files")
			if len(functions) == 0 && !slices.Contains(mapped, dir) {
				continue
			}

			if len(functions) == 0 {
				t.Errorf("%s: the package comment lacks the section Read first", doc)
			}
			for _, entry := range functions {
				checkFunctionExists(t, doc, entry)
			}
			checkFileMap(t, doc, files)
		}
	}
}

// docSection returns the words of each indented line under a heading. A line with further indentation continues an entry,
// and is left out.
func docSection(comment, heading string) (entries [][]string) {
	_, section, _ := strings.Cut(comment, "// # "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n// # ")
	for _, line := range matches(`(?m)^//\t(\S.*)`, section) {
		entries = append(entries, strings.Fields(line))
	}
	return entries
}

func checkFunctionExists(t *testing.T, doc string, entry []string) {
	t.Helper()
	if len(entry) < 3 {
		t.Errorf("%s: %q is not a function, a file and a description", doc, entry)
		return
	}

	declaration := regexp.QuoteMeta(entry[0])
	if receiver, method, ok := strings.Cut(entry[0], "."); ok {
		declaration = `\((\w+ )?\*?` + regexp.QuoteMeta(receiver) + `\) ` + regexp.QuoteMeta(method)
	}

	source, err := fs.ReadFile(repository, path.Join(path.Dir(doc), entry[1]))
	if err != nil || !regexp.MustCompile(`(?m)^func `+declaration+`[(\[]`).Match(source) {
		t.Errorf("%s: %s has no function %s", doc, entry[1], entry[0])
	}
}

func checkFileMap(t *testing.T, doc string, entries [][]string) {
	t.Helper()
	glob := func(pattern string) []string {
		files, err := fs.Glob(repository, path.Join(path.Dir(doc), pattern))
		if err != nil {
			t.Errorf("%s: %s: %v", doc, pattern, err)
		}
		return slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") })
	}

	covered := []string{doc}
	for _, entry := range entries {
		files := glob(entry[0])
		if len(files) == 0 {
			t.Errorf("%s: the map names %s, which matches no source file", doc, entry[0])
		}
		covered = append(covered, files...)
	}

	for _, file := range glob("*.go") {
		if !slices.Contains(covered, file) {
			t.Errorf("%s: the map lacks %s", doc, path.Base(file))
		}
	}
}
