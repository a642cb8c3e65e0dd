package starter

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// SDKDir is the name of the directory in a project that holds its copy of the SDK.
const SDKDir = "postrider"

var (
	// ErrNoSDK means that there is no SDK for a language.
	ErrNoSDK = errors.New("there is an SDK only for python and node")

	// ErrGoProject means that a project is written in Go, and so has no copy of an SDK.
	ErrGoProject = errors.New("a Go project has no copy of an SDK, but imports postrider/durable from a checkout")

	// ErrUnknownLanguage means that a project's files do not determine its language.
	ErrUnknownLanguage = errors.New("cannot tell the project's language")
)

// sdkSupport describes the SDK of a language.
type sdkSupport struct {
	title     string
	installer string
	read      func(sources fs.FS) (map[string][]byte, error) // returns the files of a copy
	markers   []string                                       // patterns for the files of a project in this language
	app       file
	test      file

	// project is the project file of an app that imports the installed package.
	project file

	runTest func(interpreter, dir, test string) []string
}

var pythonSDK = &sdkSupport{
	title:     "Python",
	installer: "pip",
	read:      readPythonSDK,
	markers:   []string{"*.py", "pyproject.toml", "requirements.txt"},
	app:       file{"app.py", pythonApp},
	test:      file{"test_app.py", pythonAppTest},
	project:   file{"pyproject.toml", pythonProject},
	runTest: func(python, dir, test string) []string {
		return []string{python, "-m", "unittest", "discover", operand(dir), test}
	},
}

var nodeSDK = &sdkSupport{
	title:     "JavaScript",
	installer: "npm",
	read:      readNodeSDK,
	markers:   []string{"*.[jt]s", "*.[cm][jt]s", "package.json"},
	app:       file{"app.mjs", nodeApp},
	test:      file{"app.test.mjs", nodeAppTest},
	project:   file{"package.json", nodeProject},
	runTest: func(node, dir, test string) []string {
		path := filepath.Join(dir, test)
		if strings.HasPrefix(path, "-") { // with --test, Node.js 26 removes the ./ and then takes the path for an option
			return []string{node, operand(path)}
		}
		return []string{node, "--test", path}
	},
}

// readPythonSDK returns the package, and within it a pyproject.toml that lets pip install the copy.
func readPythonSDK(sources fs.FS) (map[string][]byte, error) {
	files, err := readTree(sources, "sdk/python/postrider")
	if err != nil {
		return nil, err
	}
	project, err := fs.ReadFile(sources, "sdk/python/pyproject.toml")
	if err != nil {
		return nil, err
	}

	const table = "[tool.setuptools]\n"
	project, _, _ = bytes.Cut(project, []byte("\n[tool.ruff]\n")) // the rest is for developing the SDK
	files["pyproject.toml"] = bytes.Replace(project, []byte(table), []byte(table+`package-dir = { postrider = "." }`+"\n"), 1)
	return files, nil
}

var peerDependencies = regexp.MustCompile(`(?m)^  "peerDependencies(Meta)?": .*,\n`)

// readNodeSDK leaves out the peer dependencies. With them, npm would refuse to update a copy in a project that has another
// version of a framework.
func readNodeSDK(sources fs.FS) (map[string][]byte, error) {
	files, err := readTree(sources, "sdk/javascript")
	if err != nil {
		return nil, err
	}
	files["package.json"] = peerDependencies.ReplaceAll(files["package.json"], nil)
	return files, nil
}

func readTree(sources fs.FS, root string) (map[string][]byte, error) {
	tree, err := fs.Sub(sources, root)
	if err != nil {
		return nil, err
	}

	files := map[string][]byte{}
	err = fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[name], err = fs.ReadFile(tree, name)
		}
		return err
	})
	return files, err
}

// SDK is the SDK of one language, as this program has embedded it.
type SDK struct {
	Language Language
	Version  string
	files    map[string][]byte // keyed by their slash-separated paths in a copy
}

// SDK reads the language's SDK from sources, which has the layout of the repository.
func (l Language) SDK(sources fs.FS, version string) (SDK, error) {
	if l.Name == "go" {
		return SDK{}, ErrGoProject
	}
	if l.sdk == nil {
		return SDK{}, ErrNoSDK
	}
	files, err := l.sdk.read(sources)
	if err != nil {
		return SDK{}, fmt.Errorf("read the embedded SDK: %w", err)
	}
	return SDK{Language: l, Version: version, files: files}, nil
}

// Title returns the name of the SDK's language for a sentence.
func (s SDK) Title() string { return s.Language.sdk.title }

// Installer returns the name of the language's package manager.
func (s SDK) Installer() string { return s.Language.sdk.installer }

// DetectLanguage returns the language of the SDK in a project, or else that of the files at its top level.
func DetectLanguage(dir string) (Language, error) {
	entries, err := os.ReadDir(filepath.Clean(dir))
	if err != nil {
		return Language{}, err
	}
	installed, err := readManifest(filepath.Join(dir, SDKDir))
	if err != nil {
		return Language{}, err
	}

	var found []Language
	for _, l := range languages {
		if l.sdk != nil && l.Name == installed.Lang {
			return l, nil
		}
		if l.sdk != nil && slices.ContainsFunc(entries, l.sdk.isMarker) {
			found = append(found, l)
		}
	}

	switch len(found) {
	case 0:
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return Lookup("go")
		}
		return Language{}, fmt.Errorf("%w: %s has neither Python nor JavaScript files", ErrUnknownLanguage, dir)
	case 1:
		return found[0], nil
	}
	return Language{}, fmt.Errorf("%w: %s has both Python and JavaScript files", ErrUnknownLanguage, dir)
}

func (s *sdkSupport) isMarker(entry fs.DirEntry) bool {
	return slices.ContainsFunc(s.markers, func(pattern string) bool {
		matches, _ := filepath.Match(pattern, entry.Name()) // the patterns are valid
		return matches
	})
}

// makeDir is os.MkdirAll. Even after an error, it returns the directories that it has created, parents first.
func makeDir(dir string) (created []string, err error) {
	dir = filepath.Clean(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
		return nil, err
	}

	if created, err = makeDir(filepath.Dir(dir)); err != nil {
		return created, err
	}
	if err := os.Mkdir(dir, 0o777); err != nil {
		return created, err
	}
	return append(created, dir), nil
}

// removeEach removes files and empty directories, in reverse order.
func removeEach(paths []string) (err error) {
	for _, path := range slices.Backward(paths) {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}
