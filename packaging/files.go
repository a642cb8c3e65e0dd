package main

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"postrider/internal/cli"
)

// files holds the contents of files by their relative paths.
type files map[string][]byte

// add reads the files and directories with the given paths under root, except for hidden files, links and Python's caches.
func (f files) add(root string, paths ...string) error {
	for _, p := range paths {
		err := fs.WalkDir(os.DirFS(root), p, func(name string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() && name != p && (d.Name() == "__pycache__" || strings.HasPrefix(d.Name(), ".")) {
				return fs.SkipDir
			}
			if err == nil && d.Type().IsRegular() && !strings.HasPrefix(d.Name(), ".") {
				f[name], err = os.ReadFile(filepath.Join(root, name))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// write creates the files under dir.
func (f files) write(dir string) error {
	for name, content := range f {
		file := filepath.Join(dir, name)
		// Chmod, because the umask must not affect a package.
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, content, 0o644), os.Chmod(file, modeOf(name)))
		for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
			err = errors.Join(err, os.Chmod(filepath.Join(dir, parent), 0o755))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func modeOf(name string) fs.FileMode {
	if path.Base(name) == "postrider" {
		return 0o755
	}
	return 0o644
}

// manualPaths lists the manual and the files that it links to. The Go example is listed by file, because running it leaves a
// binary and a database in its directory.
var manualPaths = []string{
	"README.md", "CHANGELOG.md", "CONTRIBUTING.md", "docs", "schema.sql", "fold/schema.sql", "spec_test.go",
	"examples/alarm", "examples/assistant", "examples/chat", "examples/feed/consumer.py", "examples/home",
	"examples/mosquitto", "examples/order", "examples/thermostat", "examples/traces", "examples/embed/main.go",
	"examples/embed/follow/main.go", "examples/go", "durable/example_test.go",
	"packaging/Dockerfile", "packaging/systemd", "packaging/prometheus/alerts.yml", "packaging/grafana",
	"testdata/agents/counter.py", "testdata/consumer/consumer.py", "testdata/consumer/fold.py", "testdata/sdk/README.md",
	"testdata/smollm2/README.md", "testdata/wire",
	consoleLicenses,
}

func readManual(root string) (files, error) {
	manual := files{}
	err := manual.add(root, manualPaths...)
	return manual, err
}

// completions returns the same scripts as postrider completion.
func completions() (files, error) {
	var bash, zsh, fish bytes.Buffer
	root := cli.Commands()
	err := errors.Join(root.GenBashCompletionV2(&bash, true), root.GenZshCompletion(&zsh), root.GenFishCompletion(&fish, true))
	return files{"completions/postrider.bash": bash.Bytes(), "completions/postrider.zsh": zsh.Bytes(), "completions/postrider.fish": fish.Bytes()}, err
}
