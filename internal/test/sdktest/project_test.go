//go:build sdk

package sdktest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/bintest"
)

var (
	must = benchtest.Must

	repository string
	bytecode   string // Python's cache, which would otherwise be written into the checkout
)

func TestMain(m *testing.M) {
	var err error
	if repository, err = filepath.Abs("../../.."); err != nil {
		panic(err)
	}
	if bytecode, err = os.MkdirTemp("", "postrider-bytecode-"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(bytecode)

	os.Unsetenv(cacheSetting)
	os.Unsetenv("PYTHONHASHSEED")
	os.Unsetenv("PYTHONDONTWRITEBYTECODE")
	bintest.Main(m)
}

// language is that of one SDK. Its name is also its directory in sdk and in testdata/sdk.
type language struct {
	name, extension string
	interpreter     func() (string, error)
}

var (
	python     = language{"python", ".py", findInterpreter("python3", "-c", "import sys; print(sys.executable)")}
	javascript = language{"javascript", ".mjs", findInterpreter("node", "-p", "process.execPath")}
	languages  = []language{python, javascript}

	// golang has no interpreter, because its apps are compiled into the node's binary.
	golang = language{name: "go", extension: ".go"}
)

// findInterpreter asks an interpreter for its path, because the shim of a version manager can take longer than a start.
func findInterpreter(name string, args ...string) func() (string, error) {
	return sync.OnceValues(func() (string, error) {
		out, err := exec.Command(name, args...).Output()
		if err != nil {
			return "", fmt.Errorf("find %s: %w", name, err)
		}
		return strings.TrimSpace(string(out)), nil
	})
}

// inBothLanguages runs a test in parallel, with a new project for each language.
func inBothLanguages(t *testing.T, test func(*testing.T, *project)) {
	currentStack().inBothLanguages(t, test)
}

// inAllLanguages also runs the test with a Go program.
func inAllLanguages(t *testing.T, test func(*testing.T, *project)) {
	inBothLanguages(t, test)
	t.Run(golang.name, func(t *testing.T) {
		t.Parallel()
		test(t, newProject(t, golang))
	})
}

// goProgram returns the binary of testdata/sdk/go. TEST_GO_PROGRAM can name another build, such as one with -race.
func goProgram(t testing.TB) string {
	if prebuilt := os.Getenv("TEST_GO_PROGRAM"); prebuilt != "" {
		return prebuilt
	}
	return bintest.Program(t, "./testdata/sdk/go")
}

// stack selects the versions of a project's parts.
type stack struct {
	binary    func(testing.TB) string
	sdk, apps string // each has a directory for each language
}

func currentStack() stack {
	return stack{bintest.Release, filepath.Join(repository, "sdk"), filepath.Join(repository, "testdata", "sdk")}
}

func (s stack) inBothLanguages(t *testing.T, test func(*testing.T, *project)) {
	t.Parallel()
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			test(t, s.newProject(t, l))
		})
	}
}

// project is a copy of one language's apps that a test may edit. It is the working directory of their node.
type project struct {
	language
	stack
	t   testing.TB
	dir string
}

func newProject(t testing.TB, l language) *project { return currentStack().newProject(t, l) }

func (s stack) newProject(t testing.TB, l language) *project {
	t.Helper()
	root := t.TempDir()
	p := &project{language: l, stack: s, t: t, dir: filepath.Join(root, "testdata", "sdk", l.name)}

	must(t, os.CopyFS(p.dir, os.DirFS(filepath.Join(s.apps, l.name))))
	must(t, os.Symlink(s.sdk, filepath.Join(root, "sdk"))) // for relative imports
	must(t, os.Symlink(filepath.Join(repository, ".ci"), filepath.Join(root, ".ci")))
	p.write("version", "1")

	if p.isGo() {
		p.binary = goProgram
	}
	return p
}

func (p *project) isGo() bool { return p.name == golang.name }

// hosting returns arguments for a node with one of the project's apps. A Go program finds the name in a file.
func (p *project) hosting(app string, args ...string) []string {
	p.t.Helper()
	if p.isGo() {
		p.write("app", app)
		return args
	}
	return append(slices.Clip(args), "--app", p.program(app))
}

// program returns the shell command that starts one of the project's programs.
func (p *project) program(name string, args ...string) string {
	p.t.Helper()
	interpreter, err := p.interpreter()
	must(p.t, err)
	return strings.Join(append([]string{interpreter, name + p.extension}, args...), " ")
}

// postrider returns a command of the binary, for the project's directory.
func (p *project) postrider(args ...string) *exec.Cmd {
	cmd := exec.Command(p.binary(p.t), args...)
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Environ(), "SHOP_DIR=.", "PYTHONPYCACHEPREFIX="+bytecode,
		"PYTHONPATH="+filepath.Join(p.sdk, "python"))
	return cmd
}

// cli runs a command that must exit with a code, and returns its stdout and stderr.
func (p *project) cli(code int, args ...string) string {
	p.t.Helper()
	cmd := p.postrider(args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		p.t.Fatalf("postrider %s: %v, want exit code %d\n%s", strings.Join(args, " "), err, code, out)
	}
	return string(out)
}

// read returns the text of a file, or "" if it does not exist.
func (p *project) read(name string) string {
	p.t.Helper()
	text, err := os.ReadFile(filepath.Join(p.dir, name))
	if !errors.Is(err, fs.ErrNotExist) {
		must(p.t, err)
	}
	return string(text)
}

// write replaces a file at once, so that a process that is starting does not read a part of it.
func (p *project) write(name, text string) {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	must(p.t, os.WriteFile(path+".new", []byte(text), 0o600))
	must(p.t, os.Rename(path+".new", path))
}

// edit replaces a text that occurs once in a source file.
func (p *project) edit(module, old, replacement string) {
	p.t.Helper()
	source := p.read(module + p.extension)
	if n := strings.Count(source, old); n != 1 {
		p.t.Fatalf("%s has %q %d times", module, old, n)
	}
	p.write(module+p.extension, strings.Replace(source, old, replacement, 1))
}

// line returns the number of the first line of a source file that has a text.
func (p *project) line(module, text string) int {
	p.t.Helper()
	before, _, found := strings.Cut(p.read(module+p.extension), text)
	if !found {
		p.t.Fatalf("%s does not have %q", module, text)
	}
	return strings.Count(before, "\n") + 1
}

// either returns the text for the project's language.
func (p *project) either(inPython, inJavaScript string) string {
	if p.name == python.name {
		return inPython
	}
	return inJavaScript
}

// log returns the complete lines that the app's functions have logged.
func (p *project) log() []string {
	p.t.Helper()
	lines := strings.Split(p.read("log"), "\n")
	return lines[:len(lines)-1]
}

// wantLog checks the whole log, apart from its first lines.
func (p *project) wantLog(skip int, want ...string) {
	p.t.Helper()
	if log := p.log(); len(log) < skip || !slices.Equal(log[skip:], want) {
		p.t.Fatalf("the log is %q, want %d lines and then %q", log, skip, want)
	}
}

func wantText(t testing.TB, what, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("%s does not have %q:\n%s", what, part, text)
		}
	}
}
