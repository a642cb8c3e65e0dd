package repotest

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const quickStages = "demo test slow lint race sdk contract"

// checkout is a small git repository with the real scripts of CI.
type checkout struct {
	t   *testing.T
	dir string
}

func newCheckout(t *testing.T) checkout {
	t.Parallel()
	for _, program := range []string{"bash", "git", "make"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err) // the suite needs only Go, and CI cannot start without these programs
		}
	}

	c := checkout{t, t.TempDir()}
	for _, file := range []string{"Makefile", ".ci/stages.sh", ".ci/lint.sh", ".ci/since.sh", ".ci/debian.sh"} {
		c.copy(file)
	}
	c.copy(slowTestsFile)

	// If this process wrote the program, a parallel test's fork could inherit the open file and make it "text file busy".
	c.sh(0, `printf %s "$0" >.ci/run; chmod +x .ci/run`, read(t, ".ci/run"))

	c.append("go.mod", "module postrider\n")
	for dir, imports := range map[string]string{
		"internal/sqlite": "", "outbox": `_ "postrider/internal/sqlite"`, "relay": `_ "postrider/outbox"`, "fold": "",
	} {
		c.append(dir+"/a.go", "package a\nimport ("+imports+")\n")
		c.append(dir+"/a_test.go", "package a\n")
	}
	return c
}

func (c checkout) copy(file string) { c.append(file, read(c.t, file)) }

func (c checkout) append(file, text string) {
	c.t.Helper()
	path := filepath.Join(c.dir, file)
	old, _ := os.ReadFile(path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, append(old, text...), 0o600)); err != nil {
		c.t.Fatal(err)
	}
}

// stub replaces the body of each stage, and the installation of packages.
func (c checkout) stub(bodies map[string]string) {
	text := "install_debian_packages() { :; }\n"
	for stage, body := range bodies {
		text += "stage_" + strings.ReplaceAll(stage, "-", "_") + "() { " + body + "; }\n"
	}
	c.append(".ci/debian.sh", text)
}

// stubAllBut makes the other stages do nothing.
func (c checkout) stubAllBut(keep ...string) {
	bodies := map[string]string{}
	for _, stage := range stagesOf(c.t, `\w+`) {
		if !slices.Contains(keep, stage) {
			bodies[stage] = ":"
		}
	}
	c.stub(bodies)
}

func (c checkout) commit() {
	c.t.Helper()
	c.sh(0, "git init -q; git add -A; git -c user.name=test -c user.email=test@example.com commit -qm test")
}

// sh runs a script that must exit with a code, and returns its output.
func (c checkout) sh(code int, script string, args ...string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
	defer cancel()

	cmd := exec.CommandContext(ctx, "bash", append([]string{"-ec", script}, args...)...)
	cmd.Dir, cmd.WaitDelay = c.dir, time.Minute
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool { return strings.HasPrefix(v, "GIT_") }) // as in a hook
	cmd.Env = append(cmd.Env, "GIT_CONFIG_GLOBAL="+os.DevNull, "MAKEFLAGS=", "GOWORK=off")

	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		c.t.Fatalf("%s: %v, want exit code %d\n%s", script, err, code, out)
	}
	return string(out)
}

// stagesOf returns the stages of the tiers that match a pattern.
func stagesOf(t *testing.T, tiers string) []string {
	t.Helper()
	stages := matches(`(?m)^([a-z-]+) +(?:`+tiers+`) +(?:first|left|right|last) `, read(t, ".ci/stages.sh"))
	if len(stages) == 0 {
		t.Fatalf("no stage has the tier %s", tiers)
	}
	return stages
}

func wantWords(t *testing.T, what string, got []string, want string) {
	t.Helper()
	if !slices.Equal(strings.Fields(strings.Join(got, " ")), strings.Fields(want)) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestReleaseCheckContinuesAfterAFailure(t *testing.T) {
	c := newCheckout(t)
	c.stubAllBut()
	stages := stagesOf(t, "release")
	wantWords(t, "passed", matches(`(?m)^(\S+) +passed +\d+ +\d+$`, c.sh(0, "make release-check")), strings.Join(stages, " "))

	c.stub(map[string]string{stages[0]: "run false; touch went-on", stages[1]: "exit 3"})
	out := c.sh(2, "make release-check")
	wantWords(t, "failed", matches(`(?m)^(\S+) +FAILED +\d+ +\d+$`, out), strings.Join(stages[:2], " "))
	wantWords(t, "passed", matches(`(?m)^(\S+) +passed +\d+ +\d+$`, out), strings.Join(stages[2:], " "))
	if _, err := os.Stat(filepath.Join(c.dir, "went-on")); err == nil {
		t.Error("a stage continued after a failed command")
	}
}

func TestCIFailsIfAnyParallelPartFails(t *testing.T) {
	c := newCheckout(t)
	c.stubAllBut()
	c.stub(map[string]string{
		"sdk":      "bad() { run false; true; }; together bad true; true",
		"contract": "bad() { run false; true; }; together true bad; true",
		"mcp":      "together true true",
	})

	out := c.sh(1, ".ci/run sdk contract mcp measuring")
	wantWords(t, "results", matches(`(?m)^(\S+ +\w+) +\d+ +\d+$`, out), "sdk FAILED contract FAILED mcp passed measuring passed")
}

func TestCIRefusesBadArguments(t *testing.T) {
	c := newCheckout(t)
	c.stubAllBut()
	c.commit()

	for args, want := range map[string]string{
		"lint ful": `unknown stage or tier "ful"`, "--since": "needs a revision", "--since nope": `"nope" is not a commit`,
		"--full": "unknown option --full",
	} {
		if out := c.sh(2, ".ci/run "+args); !strings.Contains(out, want) {
			t.Errorf(".ci/run %s: got %q, want %q", args, out, want)
		}
	}
}

func TestCISelectsStagesByChangedPaths(t *testing.T) {
	c := newCheckout(t)
	c.stubAllBut()
	c.append("packaging/unit", "text")
	c.commit()

	for change, want := range map[string]string{
		"true":                "",
		"add sdk/python/a.py": "sdk-binary sdk-released recipes guides",
		"add sdk/python/postrider/_adapters/a.txt": "sdk-binary frameworks sdk-released recipes guides",
		"add executor/a.go":                        "full-size race-rest faults",
		"add durable/a.go":                         "full-size race-rest sdk-binary guides",
		"add testdata/sdk/go/a.go":                 "full-size race-rest sdk-binary",
		"add internal/web/a.js":                    "schemathesis browser",
		"add 'docs/a é.md'; add README.md":         "site guides",
		"add examples/mosquitto/acl":               "faults recipes guides",
		"add schema.sql":                           "full-size race-rest faults",
		"rm packaging/unit":                        "dist",
		"git mv packaging/unit CHANGELOG.md":       "site dist",
		"add docs/a.png; add go.sum":               "faults site guides platforms",
		"add sdk.txt; add testdata/script/a.txtar": "",
	} {
		out := c.sh(0, addFile+change+"; .ci/run --dry-run --since HEAD; git reset -q --hard; git clean -qfd")
		wantWords(t, change, matches(`(?m)^Stages: (.*)`, out), quickStages+" "+want)
		wantWords(t, change+": postponed", matches(postponedStages, out), "")
	}
}

const (
	addFile         = `add() { mkdir -p "$(dirname "$1")"; echo >"$1"; }; `
	postponedStages = `left to the nightly run.*: \.ci/run (.*)`
)

func TestCIKeepsToItsBudgetAndNamesTheRest(t *testing.T) {
	c := newCheckout(t)
	c.stubAllBut()
	c.commit()

	out := c.sh(0, addFile+`for dir in docs examples relay packaging internal/{web,host/tool} sdk/adapters; do
		add $dir/a.go; add $dir/a.js; done; .ci/run --dry-run --since HEAD`)
	chosen := strings.Fields(strings.TrimPrefix(matches(`(?m)^Stages: (.*)`, out)[0], quickStages))
	named := slices.Concat(chosen, strings.Fields(strings.Join(matches(postponedStages, out), " ")))
	wantWords(t, "chosen or postponed", slices.Sorted(slices.Values(named)),
		strings.Join(slices.Sorted(slices.Values(stagesOf(t, "full"))), " "))

	number := func(name string) int {
		n, err := strconv.Atoi(matches(`[\s']`+name+`=(\d+)`, read(t, ".ci/since.sh"))[0])
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	minutes := 0
	for _, stage := range chosen {
		minutes += number(stage)
	}
	if budget := number("BUDGET"); minutes > budget || minutes < budget/2 {
		t.Errorf("%q take %d minutes of %d", chosen, minutes, budget)
	}
}

func TestCITestsThePackagesThatACommitAffects(t *testing.T) {
	c := newCheckout(t)
	c.stubAllBut("full-size")
	c.commit()

	for files, want := range map[string]string{
		"outbox/a.go":      "PACKAGES=internal/test/compat outbox relay",
		"outbox/a_test.go": "PACKAGES=internal/test/compat outbox",
		"schema.sql":       "PACKAGES=internal/sqlite internal/test/compat outbox relay",
		"fold/schema.sql":  "PACKAGES=fold internal/test/compat",
	} {
		for file := range strings.FieldsSeq(files) {
			c.append(file, "\n")
		}
		c.commit()

		out := strings.NewReplacer("postrider/", "", "'", "").Replace(c.sh(0, ".ci/run --dry-run --since HEAD~"))
		wantWords(t, files, matches(`make test (.*)`, out), "TEST_SIZE=full "+want)
	}
}

func TestQuickTierRunsTheReadmesCommands(t *testing.T) {
	first := matches("(?s)```sh\n(.*?)```", read(t, "README.md"))[0]
	out := newCheckout(t).sh(0, ".ci/run --dry-run demo test")
	wantWords(t, "commands", matches(`(?m)^\+ (make \w+)$`, out), strings.Join(matches(`(?m)^(.+)$`, first), " "))
	wantWords(t, "quick tier", stagesOf(t, "quick"), quickStages)
}

// With different settings, a newcomer would compile every dependency twice.
func TestDemoAndSuiteShareTheirBuildSettings(t *testing.T) {
	c := newCheckout(t)
	c.append("main.go", `package main
		import "runtime/debug"
		func main() { info, _ := debug.ReadBuildInfo(); print(info.String()) }`)
	c.append("main_test.go", `package main
		import "testing"
		func TestSettings(*testing.T) { main() }`)

	settings := func(target string) []string {
		out := c.sh(0, "unset GOFLAGS CGO_ENABLED; make BUILDVCS=false "+target)
		return matches(`(?m)^build\t((?:-tags|-trimpath|-gcflags|CGO_ENABLED)=.*)`, out)
	}
	demo := settings("demo")
	if len(demo) == 0 {
		t.Fatal("make demo has not run the program")
	}
	wantWords(t, "settings of make test", settings("test 'PACKAGES=-v .'"), strings.Join(demo, " "))
}

func TestDocsNameExistingStages(t *testing.T) {
	known := append(stagesOf(t, `\w+`), "quick", "full", "release")
	inPages(t, `\.ci/run((?: [a-z][a-z-]*)+)`, func(page, words string) {
		for stage := range strings.FieldsSeq(words) {
			if !slices.Contains(known, stage) {
				t.Errorf("%s: .ci/run has no stage %s", page, stage)
			}
		}
	})
}
