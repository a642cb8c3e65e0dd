package repotest

import (
	"go/build/constraint"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// platformTags are set by the go command. CI runs on the first three, and vets the others.
var platformTags = []string{"linux", "unix", "amd64", "darwin", "arm", "arm64"}

// goTest is the arguments of one go test command.
type goTest []string

func (g goTest) flag(name string) string {
	if i := slices.Index(g, name); i >= 0 {
		return g[i+1]
	}
	return ""
}

func (g goTest) builds(file string, condition constraint.Expr) bool {
	tags := append(strings.Split(g.flag("-tags"), ","), platformTags[:3]...)
	return slices.Contains(g, "./"+path.Dir(file)) && condition.Eval(func(tag string) bool { return slices.Contains(tags, tag) })
}

// without returns the tests that the command does not run.
func (g goTest) without(tests []string) []string {
	topLevel, _, _ := strings.Cut(g.flag("-run"), "/")
	run, skip := regexp.MustCompile(topLevel), regexp.MustCompile(g.flag("-skip"))
	return slices.DeleteFunc(tests, func(name string) bool { return run.MatchString(name) && skip.FindString(name) == "" })
}

// taggedFiles returns the build constraint of each Go file that make test may leave out because of a tag.
func taggedFiles(t *testing.T) map[string]constraint.Expr {
	files := map[string]constraint.Expr{}
	for file, source := range readAll(t, ".go") {
		header, _, _ := strings.Cut("\n"+source, "\npackage ")
		for _, line := range matches(`\n(//go:build .*)`, header) {
			condition, err := constraint.Parse(line)
			if err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			if len(ownTags(condition)) > 0 {
				files[file] = condition
			}
		}
	}

	if len(files) == 0 {
		t.Fatal("no file has a build tag")
	}
	return files
}

func ownTags(condition constraint.Expr) []string {
	tags := matches(`([\w.]+)`, condition.String())
	return slices.DeleteFunc(tags, func(tag string) bool { return slices.Contains(platformTags, tag) })
}

// A test that no command selects would never fail.
func TestEveryTaggedTestHasAStage(t *testing.T) {
	// The two stubbed stages need the whole repository, and run no tagged test.
	c, files := newCheckout(t), taggedFiles(t)
	c.stub(map[string]string{"lint": ":", "race-rest": ":"})
	for file := range files {
		c.copy(file)
	}

	var commands []goTest
	for _, line := range matches(`(?m)^\+ go test (.*)`, c.sh(0, ".ci/run --dry-run full release manual")) {
		commands = append(commands, strings.Fields(strings.ReplaceAll(line, "'", "")))
	}

	for file, condition := range files {
		built, tests := false, matches(`\nfunc ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`, read(t, file))
		for _, command := range commands {
			if command.builds(file, condition) {
				built, tests = true, command.without(tests)
			}
		}

		if !built {
			t.Errorf("%s: no stage in .ci/stages.sh tests this package with the tags %s", file, condition)
		} else if len(tests) > 0 {
			t.Errorf("%s: no stage in .ci/stages.sh runs %s", file, strings.Join(tests, ", "))
		}
	}
}

func TestEveryBuildTagIsLinted(t *testing.T) {
	files := taggedFiles(t)
	for settings, pattern := range map[string]string{".ci/stages.sh": `\nALL_TAGS=(.*)`, ".golangci.yml": `build-tags: \[(.*)\]`} {
		listed := matches(`(\w+)`, strings.Join(matches(pattern, read(t, settings)), ","))
		for file, condition := range files {
			for _, tag := range ownTags(condition) {
				if !slices.Contains(listed, tag) {
					t.Errorf("%s: %s does not list the tag %s", file, settings, tag)
				}
			}
		}
	}
}
