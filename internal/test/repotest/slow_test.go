package repotest

import (
	"path"
	"slices"
	"strings"
	"testing"
)

const slowTestsFile = "testdata/slow-tests.txt"

func slowTests(t *testing.T) []string { return matches(`(?m)^([^#\n].*)$`, read(t, slowTestsFile)) }

func TestMakeTestKeepsTheSpecificationAndEveryPackage(t *testing.T) {
	slow, tagged := slowTests(t), taggedFiles(t)
	exists, hasQuickTest := map[string]bool{}, map[string]bool{}

	for file, source := range readAll(t, "_test.go") {
		if tagged[file] != nil {
			continue
		}
		for _, name := range matches(`\nfunc (Test\w*)\(\w+ \*testing\.T\)`, source) {
			isSlow := slices.Contains(slow, name)
			if isSlow && file == "spec_test.go" {
				t.Errorf("%s lists %s, which is in %s", slowTestsFile, name, file)
			}

			exists[name] = true
			hasQuickTest[path.Dir(file)] = hasQuickTest[path.Dir(file)] || !isSlow
		}
	}

	for dir, ok := range hasQuickTest {
		if !ok {
			t.Errorf("%s lists every test in %s", slowTestsFile, dir)
		}
	}
	for _, name := range slow {
		if !exists[name] {
			t.Errorf("%s lists %q, which is not a test of the suite", slowTestsFile, name)
		}
	}
}

func TestQuickTierRunsEachTestOnce(t *testing.T) {
	c, slow := newCheckout(t), slowTests(t)
	first, last := slow[0], slow[len(slow)-1]

	source := "package a\nimport \"testing\"\n"
	for _, name := range []string{first, first + "Too", "TestOther", last} {
		source += "func " + name + "(*testing.T) {}\n"
	}
	c.append("relay/b_test.go", source)

	for stage, want := range map[string]string{
		"test":                first + "Too TestOther",
		"slow":                first + " " + last,
		"test TEST_SIZE=full": first + " " + first + "Too TestOther " + last,
	} {
		target, size, _ := strings.Cut(stage, " ")
		command := matches(`(?m)^\+ (make .*)`, c.sh(0, ".ci/run --dry-run "+target))[0]
		out := c.sh(0, "unset TEST_SIZE; "+command+" "+size+" 'PACKAGES=-v ./relay'")
		wantWords(t, stage, matches(`(?m)^--- PASS: (\w+)`, out), want)
	}
}
