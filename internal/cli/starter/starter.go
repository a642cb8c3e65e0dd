// Package starter writes the source of a small working agent or app, and keeps a project's copy of the SDK up to date. It
// never overwrites a file of the user's.
package starter

import (
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

var (
	//go:embed templates/agent.py
	pythonSource string
	//go:embed templates/agent.mjs
	nodeSource string
	//go:embed templates/go/main.go
	goSource string
	//go:embed templates/agent.md
	llmSource string
	//go:embed templates/python/app.py
	pythonApp string
	//go:embed templates/python/test_app.py
	pythonAppTest string
	//go:embed templates/node/app.mjs
	nodeApp string
	//go:embed templates/node/app.test.mjs
	nodeAppTest string
)

// goMod is not a template file, because go:embed cannot read from a directory that has a go.mod.
func goMod(dir string) file { return file{"go.mod", "module " + moduleName(dir) + "\n\ngo 1.21\n"} }

// ErrExists means that the directory already has a file that init would write.
var ErrExists = errors.New("already exists")

type file struct{ name, text string }

// Language is the starter agent in one programming language, or as the Markdown file of an LLM agent.
type Language struct {
	Name    string
	aliases []string
	source  file
	support func(dir string) file             // may be nil; written only if missing
	command func(dir, source string) []string // nil for an LLM agent, which is not a program
	sdk     *sdkSupport                       // nil if the language has no SDK
}

var languages = []Language{
	{Name: "python", aliases: []string{"py", "python3"}, source: file{"agent.py", pythonSource}, command: interpretedBy("python3"),
		sdk: pythonSDK},
	// An .mjs file is a module whatever a package.json above it says.
	{Name: "node", aliases: []string{"js", "javascript", "nodejs", "node.js"}, source: file{"agent.mjs", nodeSource},
		command: interpretedBy("node"),
		sdk:     nodeSDK},
	{Name: "go", aliases: []string{"golang"}, source: file{"main.go", goSource}, support: goMod, command: goRun},
	{Name: "llm", aliases: []string{"markdown", "md"}, source: file{"agent.md", llmSource}},
}

func interpretedBy(program string) func(dir, source string) []string {
	return func(dir, source string) []string { return []string{program, operand(filepath.Join(dir, source))} }
}

// goRun names the package, so that the agent can grow to several files. Below a go.work, which may not list the module, only
// naming the file works.
func goRun(dir, source string) []string {
	if !inWorkspace(dir) {
		source = "."
	}
	if dir == "." {
		return []string{"go", "run", source}
	}
	return []string{"go", "run", "-C", operand(dir), source}
}

// inWorkspace reports whether dir or a directory above it has a go.work.
func inWorkspace(dir string) bool {
	dir, _ = filepath.Abs(dir) // without a working directory, the files cannot be written either
	for previous := ""; dir != previous; previous, dir = dir, filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			return true
		}
	}
	return false
}

// operand keeps a program from reading a path as an option.
func operand(path string) string {
	if strings.HasPrefix(path, "-") {
		return "./" + path
	}
	return path
}

// Names returns the names of the languages.
func Names() (names []string) {
	for _, l := range languages {
		names = append(names, l.Name)
	}
	return names
}

// Lookup finds a language by its name or a common alias, in any case.
func Lookup(name string) (Language, error) {
	for _, l := range languages {
		if lower := strings.ToLower(name); lower == l.Name || slices.Contains(l.aliases, lower) {
			return l, nil
		}
	}
	return Language{}, fmt.Errorf("%q is not one of %s", name, strings.Join(Names(), ", "))
}

// IsLLM reports whether the agent is of kind llm, so that it has no Command.
func (l Language) IsLLM() bool { return l.command == nil }

// Command returns the program and arguments that run the agent in dir from the current directory.
func (l Language) Command(dir string) []string { return l.command(filepath.Clean(dir), l.source.name) }

// Write creates dir if necessary, writes the agent into it, and returns the paths of the new files. If the source file
// exists, it writes nothing and returns ErrExists. An existing go.mod is kept.
func (l Language) Write(dir string) (created []string, err error) {
	if err := os.MkdirAll(filepath.Clean(dir), 0o777); err != nil {
		return nil, err
	}

	files := []file{l.source}
	if l.support != nil {
		files = append(files, l.support(dir))
	}
	for _, f := range files {
		path := filepath.Join(dir, f.name)
		switch err := create(path, f.text); {
		case err == nil:
			created = append(created, path)
		case f == l.source || !errors.Is(err, ErrExists):
			for _, path := range created { // so that the command can be repeated
				err = errors.Join(err, os.Remove(path))
			}
			return nil, err
		}
	}
	return created, nil
}

// create writes a new file. It leaves no partial file behind.
func create(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s %w", path, ErrExists)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
