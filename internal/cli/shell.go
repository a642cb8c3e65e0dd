package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"

	"postrider/internal/cli/cmdkit"
)

// plainWord matches a word that a shell passes on unchanged.
var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./+:@,-]+$`)

// shellQuote returns s as one word for a POSIX shell.
func shellQuote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// shellCommand joins a program and its arguments into a command for sh -c. It uses double quotes where they suffice, so that
// the command stays readable when shellQuote quotes it again.
func shellCommand(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		if quoted[i] = shellQuote(word); quoted[i] != word && !strings.ContainsAny(word, "\"$`\\") {
			quoted[i] = `"` + word + `"`
		}
	}
	return strings.Join(quoted, " ")
}

// programName returns the command that runs this program, for use in the commands that it suggests.
func programName() string {
	self := os.Args[0]
	switch dir := filepath.Dir(self); {
	case strings.Contains(filepath.ToSlash(self), "/go-build"):
		return "go run " + mainPackage()
	case projectBin() != "":
		self = filepath.Join(projectBin(), filepath.Base(self))
	case filepath.IsAbs(self) && slices.Contains(filepath.SplitList(os.Getenv("PATH")), dir):
		self = filepath.Base(self)
	}
	return shellQuote(self)
}

// mainPackage returns the directory of this program's source, if the working directory is the root of its module.
func mainPackage() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		if dir, below := strings.CutPrefix(info.Path, info.Main.Path+"/"); below && cmdkit.Exists(dir) {
			return shellQuote("./" + dir)
		}
	}
	return "."
}

// projectBin returns the directory of this command if pip, uv or npm has installed it for a project, and otherwise "". Such
// a directory is in the PATH only under uv run or npx, or in the one terminal that has activated it.
func projectBin() string {
	if dir := commandDir(); strings.HasSuffix("/"+dir, "/node_modules/.bin") {
		return dir
	}
	return virtualEnvironmentBin()
}

// virtualEnvironmentBin returns the directory of this command if that belongs to a virtual environment of Python.
func virtualEnvironmentBin() string {
	if dir := commandDir(); dir != "" && cmdkit.Exists(filepath.Join(dir, "..", "pyvenv.cfg")) {
		return dir
	}
	return ""
}

// commandDir returns the directory in which this command was found, or "". It is relative if it lies below the working directory.
func commandDir() string {
	dir, name := filepath.Split(os.Args[0])
	if dir == "" {
		path := filepath.SplitList(os.Getenv("PATH"))
		i := slices.IndexFunc(path, func(dir string) bool { return cmdkit.Exists(filepath.Join(dir, name)) })
		if i < 0 {
			return ""
		}
		dir = path[i]
	}

	dir, _ = filepath.Abs(dir)
	here, _ := os.Getwd()
	if relative, err := filepath.Rel(here, dir); err == nil && relative != "." && filepath.IsLocal(relative) {
		return relative
	}
	return dir
}
