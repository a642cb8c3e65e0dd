// Package bintest gives tests the postrider binary of this checkout. It is built at most once per test process, and not
// at all if TEST_BINARY has the absolute path of a binary from make build. It also installs the tools that .ci pins.
package bintest

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// buildTimeout allows for an empty build cache on a small machine.
const buildTimeout = 30 * time.Minute

var buildDir string

// Main runs a package's tests, and then removes the binaries that were built for them. Call it from TestMain.
func Main(m *testing.M) { Tests{m}.Run() }

// Tests lets another function, such as leaktest.Main, run a package's tests as Main does.
type Tests struct{ *testing.M }

// Run returns the exit code.
func (m Tests) Run() int {
	var err error
	if buildDir, err = os.MkdirTemp("", "postrider-test-"); err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(buildDir) }()

	return m.M.Run()
}

// Path returns a binary that is quick to build, because it shares its compiled packages with the tests.
func Path(t testing.TB) string {
	t.Helper()
	return binary(t, plainBuild)
}

// Release returns a binary with the settings of make build.
func Release(t testing.TB) string {
	t.Helper()
	return binary(t, releaseBuild)
}

// Program returns the binary of another main package of the module, such as ./examples/go/light, with the settings of
// make build. It is built at most once per test process.
func Program(t testing.TB, pkg string) string {
	t.Helper()
	if buildDir == "" {
		t.Fatal("TestMain must call bintest.Main")
	}

	build, _ := programs.LoadOrStore(pkg, sync.OnceValues(func() (string, error) {
		path := filepath.Join(buildDir, pkg, filepath.Base(pkg))
		return path, runInModule("env", "CGO_ENABLED=0", "go", "build", "-buildvcs=false", "-trimpath",
			"-tags=nethttpomithttp2", "-gcflags=all=-dwarf=false", "-ldflags=-s -w", "-o", path, pkg)
	}))

	path, err := build.(func() (string, error))()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// programs has a function for each package, which builds it once.
var programs sync.Map

// Install provides the tools of the directory .ci/NAME, unless they are installed already.
func Install(t testing.TB, name string) {
	t.Helper()
	if err := runInModule(".ci/install", name); err != nil {
		t.Fatal(err)
	}
}

func binary(t testing.TB, build func() (string, error)) string {
	t.Helper()
	if buildDir == "" {
		t.Fatal("TestMain must call bintest.Main")
	}
	if prebuilt := os.Getenv("TEST_BINARY"); prebuilt != "" {
		return prebuilt
	}

	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// TrackSource prevents a stale pass. Go's test cache does not see the files that a child process such as go build reads,
// but it records the size and modification time of every file in a directory that the test lists.
func TrackSource(t testing.TB) {
	t.Helper()
	if err := listSource(); err != nil {
		t.Fatal(err)
	}
}

var listSource = sync.OnceValue(func() error {
	root, err := moduleRoot()
	if err != nil {
		return err
	}

	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		isOutput := path == root+"/site" || path == root+"/dist" // another stage of CI may be replacing it
		if err == nil && d.IsDir() && path != root && (isOutput || strings.HasPrefix(d.Name(), ".")) {
			return fs.SkipDir
		}
		return err
	})
})

var moduleRoot = sync.OnceValues(func() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), buildTimeout)
	defer cancel()

	goMod, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	return filepath.Dir(strings.TrimSpace(string(goMod))), nil
})

var plainBuild = sync.OnceValues(func() (string, error) {
	path := filepath.Join(buildDir, "plain", "postrider")
	return path, runInModule("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", path, ".")
})

var releaseBuild = sync.OnceValues(func() (string, error) {
	path := filepath.Join(buildDir, "postrider")
	return path, runInModule("make", "build", "BINARY="+path)
})

// runInModule runs a command in the module's root directory.
func runInModule(name string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), buildTimeout)
	defer cancel()

	root, err := moduleRoot()
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
