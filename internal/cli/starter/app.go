package starter

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Neither project depends on postrider by name, because a registry would serve somebody else's package.
const (
	pythonProject = `[project]
name = "shop"
version = "0.1.0"
requires-python = ">=3.15"
dependencies = []
`
	nodeProject = `{
  "private": true,
  "type": "module"
}
`
)

// forPackage changes the templates, which are written for a copy of the SDK.
var forPackage = strings.NewReplacer(
	`"./postrider/index.js"`, `"postrider"`,
	" The directory postrider is a copy of the SDK; update it with: postrider sdk DIR", "",
)

// App is the starter app in a directory.
type App struct {
	SDK
	Dir     string
	Package bool   // the app imports the installed package, and gets no copy of the SDK
	Python  string // the interpreter that has the package; "": python3
}

// Command returns the program and arguments that run the app from the current directory.
func (a App) Command() []string {
	command := a.Language.command(filepath.Clean(a.Dir), a.Language.sdk.app.name)
	if a.Python != "" && a.Language.sdk == pythonSDK {
		command[0] = a.Python
	}
	return command
}

// TestCommand is like Command for the app's test.
func (a App) TestCommand() []string {
	return a.Language.sdk.runTest(a.Command()[0], filepath.Clean(a.Dir), a.Language.sdk.test.name)
}

// Write creates the directory if necessary, and writes the app, its test, and a copy of the SDK or a project file. It
// returns the paths that it has created. An existing project file is kept, and so is an up-to-date copy. After an error,
// nothing has changed.
func (a App) Write() (created []string, err error) {
	update, err := a.planCopy()
	if err != nil {
		return nil, err
	}

	created, undo, err := createAll(a.Dir, a.newFiles())
	if err != nil || update == nil {
		return created, err
	}
	if err := a.apply(update); err != nil {
		return nil, errors.Join(err, removeEach(undo))
	}
	return append(created, update.Path), nil
}

// createAll creates dir if necessary, and new files in it. It returns their paths, and all the paths that removeEach needs
// to undo that. After an error, nothing has changed.
func createAll(dir string, files []file) (created, undo []string, err error) {
	undo, err = makeDir(dir)
	if err != nil {
		return nil, nil, errors.Join(err, removeEach(undo))
	}

	for _, f := range files {
		path := filepath.Join(dir, f.name)
		if err := create(path, f.text); err != nil {
			return nil, nil, errors.Join(err, removeEach(undo))
		}
		created, undo = append(created, path), append(undo, path)
	}
	return created, undo, nil
}

// planCopy returns nil if the app needs no new copy of the SDK.
func (a App) planCopy() (*Update, error) {
	if a.Package {
		path := filepath.Join(a.Dir, SDKDir)
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			return nil, fmt.Errorf("%s %w, and could be imported in place of the installed package", path, ErrExists)
		}
		return nil, nil
	}

	update, err := a.plan(a.Dir)
	switch {
	case err != nil || update.UpToDate():
		return nil, err
	case update.Previous != "":
		return nil, fmt.Errorf("%s %w, and differs from this version of the SDK", update.Path, ErrExists)
	}
	return update, nil
}

func (a App) newFiles() []file {
	s := a.Language.sdk
	list := []file{s.app, s.test}
	if !a.Package {
		return list
	}

	for i := range list {
		list[i].text = forPackage.Replace(list[i].text)
	}
	if _, err := os.Lstat(filepath.Join(a.Dir, s.project.name)); err != nil {
		list = append(list, s.project)
	}
	return list
}
