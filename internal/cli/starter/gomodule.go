package starter

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	notInName = regexp.MustCompile(`[^A-Za-z0-9_]+`)

	// windowsDevice matches the file names that Go refuses in an import path on every system.
	windowsDevice = regexp.MustCompile(`^(con|prn|aux|nul|com[1-9]|lpt[1-9])$`)
)

// takenModules has our module, the words that the go command reserves, and the top level of the standard library.
var takenModules = strings.Fields(`postrider all c cmd go main std tool toolchain vendor work
	archive arena bufio builtin bytes cmp compress container context crypto database debug embed encoding errors expvar
	flag fmt hash html image index internal io iter log maps math mime net os path plugin reflect regexp runtime simd
	slices sort strconv strings structs sync syscall testdata testing text time unicode unique unsafe uuid weak`)

// Name derives the name of an agent or a module from that of a directory, or returns "". The result never starts with
// "-", which a command would read as a flag.
func Name(base string) string {
	name := strings.Trim(notInName.ReplaceAllString(base, "-"), "-")
	return name[:min(len(name), 64)]
}

// moduleName returns the path of a new module in dir.
func moduleName(dir string) string {
	name := cmp.Or(Name(filepath.Base(absolute(dir))), "app")
	if lower := strings.ToLower(name); slices.Contains(takenModules, lower) || windowsDevice.MatchString(lower) {
		return name + "-app"
	}
	return name
}

// ignored matches the databases and every file beside them in docs/reference/storage.md, but no source file.
var ignored = []string{"*.db", "*.db-*", "*.db.*", "!*.db.go", "!*.db.sql"}

// IgnoreDatabases appends the missing patterns for databases to the .gitignore at path, which it creates if necessary.
func IgnoreDatabases(path string) (changed bool, err error) {
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}

	present := strings.Fields(strings.TrimPrefix(string(old), "\ufeff"))
	missing := slices.DeleteFunc(slices.Clone(ignored), func(p string) bool { return slices.Contains(present, p) })
	if len(missing) == 0 {
		return false, nil
	}

	text := "# Postrider's databases, with their logs and locks\n" + strings.Join(missing, "\n") + "\n"
	if len(old) > 0 {
		text = "\n" + text // the last line may lack its end
	}
	if strings.Contains(string(old), "\r\n") {
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}

	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
	if err != nil {
		return false, err
	}
	_, err = f.WriteString(text)
	return true, errors.Join(err, f.Close())
}
