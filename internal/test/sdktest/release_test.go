//go:build sdk

package sdktest

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

// releases are those that have SDKs.
var releases = []*released.Release{released.V030, released.V040, released.V050}

func atLeast(r, first *released.Release) bool {
	return slices.Index(releases, r) >= slices.Index(releases, first)
}

// eachRelease runs a subtest for each release, or with -pin only for that one. old has the release's own parts.
func eachRelease(t *testing.T, test func(t *testing.T, r *released.Release, old stack)) {
	eachReleaseSince(t, releases[0], test)
}

func eachReleaseSince(t *testing.T, first *released.Release, test func(*testing.T, *released.Release, stack)) {
	t.Parallel()
	for _, r := range releases[slices.Index(releases, first):] {
		if *released.Pin != "" && *released.Pin != r.Version {
			continue
		}

		t.Run(r.Version, func(t *testing.T) {
			source := r.Extract(t, "sdk", "testdata/sdk")
			test(t, r, stack{r.Binary, filepath.Join(source, "sdk"), filepath.Join(source, "testdata", "sdk")})
		})
	}
}

// upgrades returns the two stages of an upgrade: first the node, and then the app's copy of the SDK.
func (s stack) upgrades() map[string]stack {
	now := currentStack()
	return map[string]stack{
		"released SDK": {now.binary, s.sdk, s.apps},
		"current SDK":  {now.binary, now.sdk, s.apps},
	}
}

// The apps and the scenarios come from the release's commit, so that an edit of testdata/sdk cannot hide a break.
func TestReleasedAppsRunOnTheCurrentNode(t *testing.T) {
	eachRelease(t, func(t *testing.T, r *released.Release, old stack) {
		for name, s := range old.upgrades() {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				if r == released.V030 && s.sdk != old.sdk {
					s.apps = withGatherBarrier(t, s.apps)
				}
				s.testScenarios(t, nil)
			})
		}
	})
}

func TestReleasedClientsRunOnTheCurrentNode(t *testing.T) {
	eachReleaseSince(t, released.V040, func(t *testing.T, _ *released.Release, old stack) {
		for name, s := range old.upgrades() {
			t.Run(name, func(t *testing.T) { s.inBothLanguages(t, testClient) })
		}
	})
}

// withGatherBarrier copies the apps of 0.3.0, and makes the tool price wait for the other calls of its gather before it
// fails, as in later apps. A scenario expects those calls, but later SDKs withdraw any that have not started by then.
func withGatherBarrier(t *testing.T, apps string) string {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(apps)))

	py := &project{language: python, t: t, dir: filepath.Join(dir, python.name)}
	py.edit("shop", "import threading", "import threading, time")
	py.edit("shop", `act("price", o)`, `while "refuse-price" in o.id and not (
            Path("log").exists() and all(f"{tool} {o.id}" in Path("log").read_text() for tool in ("stock", "fraud"))
        ):
            time.sleep(0.005)
        act("price", o)`)

	js := &project{language: javascript, t: t, dir: filepath.Join(dir, javascript.name)}
	js.edit("shop", `"price", { params: [Order] }, (o) => {`, `"price", { params: [Order] }, async (o) => {
    const started = (tool) => readFileSync("log", { flag: "a+" }).includes(tool + " " + o.id);
    while (o.id.includes("refuse-price") && !["stock", "fraud"].every(started)) {
      await new Promise((resolve) => setTimeout(resolve, 5));
    }`)
	return dir
}

// The pins have names and parameters. A type may become wider, so the next test leaves the types to the type checkers.
func TestPinSDKAPI(t *testing.T) {
	eachRelease(t, func(t *testing.T, r *released.Release, s stack) {
		if *released.Pin == "" {
			s = currentStack()
		}

		for _, l := range languages {
			interpreter, err := l.interpreter()
			must(t, err)
			lister := filepath.Join(currentStack().apps, l.name, "list_api"+l.extension)
			out := runTool(t, filepath.Dir(s.sdk), interpreter, lister)
			r.CheckPins(t, "sdk/api-"+l.name+".txt", strings.Split(strings.TrimSpace(out), "\n"))
		}
	})
}

// The type checkers, as the start of a shell command in a source tree.
const (
	mypy = ".ci/python/venv/bin/mypy --cache-dir /dev/null --strict "
	tsc  = ".ci/js/node_modules/typescript-7/bin/tsc --allowJs --checkJs --noEmit --strict --skipLibCheck --target es2022 " +
		"--lib es2023 --module nodenext --typeRoots .ci/js/node_modules/@types --types node "
)

// Users' projects also have tests on Sim, and type checks.
func TestReleasedProjectsPassTheirChecksWithTheCurrentSDK(t *testing.T) {
	const (
		templates = "internal/cli/starter/templates/"
		inference = "sdk/javascript/test/inference.ts"
	)

	eachRelease(t, func(t *testing.T, r *released.Release, old stack) {
		tree := r.Extract(t, "examples", templates, "testdata/sdk")
		must(t, os.CopyFS(filepath.Join(tree, "testdata", "sdk"), os.DirFS(r.Path("sdk"))))
		must(t, os.CopyFS(filepath.Join(tree, "sdk"), os.DirFS(currentStack().sdk)))
		must(t, os.Rename(filepath.Join(filepath.Dir(old.sdk), inference), filepath.Join(tree, inference)))
		must(t, os.Symlink(filepath.Join(repository, ".ci"), filepath.Join(tree, ".ci")))
		removeProbes(t, filepath.Join(tree, "testdata", "sdk"))

		// The examples of a release pin an older pymodbus, which has other types.
		must(t, os.WriteFile(filepath.Join(tree, "mypy.ini"), []byte("[mypy]\n[mypy-pymodbus.*]\nfollow_imports = skip\n"), 0o644))

		for _, check := range []string{
			".ci/python/venv/bin/pytest -q examples/*/test_*.py " + templates + "python/test_*.py",
			mypy + "testdata/sdk/python", // on its own, because it has a module of the same name as an example
			mypy + "$(ls examples/*/*.py | grep -v -e ^examples/chat/ -e ^examples/feed/) " + templates + "python/*.py",
			"node --test examples/*/*.test.mjs " + templates + "node/*.test.mjs",
			tsc + inference + " testdata/sdk/javascript/*.mjs examples/*/*.mjs " + templates + "node/*.mjs",
		} {
			runTool(t, tree, "sh", "-c", check)
		}
	})
}

// removeProbes deletes lib/probe and the apps that import it, because it uses private modules of its own release.
func removeProbes(t *testing.T, apps string) {
	for _, l := range languages {
		if _, err := os.Stat(filepath.Join(apps, l.name, "lib", "probe"+l.extension)); err != nil {
			continue
		}
		for _, name := range []string{"lib/probe", "cached", "generated"} {
			must(t, os.Remove(filepath.Join(apps, l.name, name+l.extension)))
		}
	}
}

// runTool runs a program in a source tree, with that tree's Python SDK, and returns its stdout.
func runTool(t *testing.T, tree, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stderr = tree, t.Output()
	cmd.Env = append(cmd.Environ(), "PYTHONPATH=sdk/python", "MYPYPATH=sdk/python", "PYTHONDONTWRITEBYTECODE=1")

	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v; .ci/install python js frameworks installs the tools\n%s", cmd, err, out)
	}
	return string(out)
}
