package starter

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

var (
	//go:embed templates/shop/main.go
	goApp string
	//go:embed templates/shop/main_test.go
	goAppTest string

	ourModule = regexp.MustCompile(`\Amodule postrider\s+go (\S+)`)
	plainPath = regexp.MustCompile(`^[\w./-]+$`)
)

// linkName is the name of a project's symbolic link to its checkout. The go command's patterns skip it.
const linkName = "_postrider"

const goAppMod = `module %s

go %s

require postrider v0.0.0

tool postrider/durable/cmd/durablevet

// Postrider's module has no public address, so it comes from a checkout.
replace postrider => %s
`

// Checkout is a directory with Postrider's source.
type Checkout struct {
	Dir       string // an absolute path
	goVersion string
}

// FindCheckout returns the checkout that contains dir. It must have the module postrider with its package durable.
func FindCheckout(dir string) (c Checkout, found bool) {
	dir = absolute(dir)
	for previous := ""; dir != previous; previous, dir = dir, filepath.Dir(dir) {
		if c, found := checkoutAt(dir); found {
			return c, true
		}
	}
	return Checkout{}, false
}

func checkoutAt(dir string) (c Checkout, found bool) {
	mod, _ := os.ReadFile(filepath.Join(dir, "go.mod")) // an unreadable file does not match
	match := ourModule.FindSubmatch(mod)
	if info, err := os.Stat(filepath.Join(dir, "durable")); match != nil && err == nil && info.IsDir() {
		return Checkout{Dir: absolute(dir), goVersion: string(match[1])}, true
	}
	return Checkout{}, false
}

// WriteApp writes the starter app in Go into dir, as [App.Write] does. It also returns the arguments of the go commands
// that must run in dir before the app builds.
func (c Checkout) WriteApp(dir string) (created []string, setup [][]string, err error) {
	path, portable := relative(dir, c.Dir)
	replacement := path
	if !portable {
		replacement = "./" + linkName
	}

	files := []file{{"main.go", goApp}, {"main_test.go", goAppTest}}
	if exists(filepath.Join(dir, "go.mod")) {
		setup = append(setup, []string{"mod", "edit", "-require=postrider@v0.0.0", "-replace=postrider=" + replacement})
	} else {
		files = append(files, file{"go.mod", fmt.Sprintf(goAppMod, moduleName(dir), c.goVersion, quotePath(replacement))})
	}

	setup = append(setup, []string{"mod", "tidy"})
	if inWorkspace(dir) {
		setup = append(setup, []string{"work", "use", "."})
	}

	created, undo, err := createAll(dir, files)
	if err != nil {
		return nil, nil, err
	}
	if portable {
		return created, setup, nil
	}

	link := filepath.Join(dir, linkName)
	if err := os.Symlink(path, link); err != nil {
		return nil, nil, errors.Join(err, removeEach(undo))
	}
	return append(created, link), setup, nil
}

// quotePath writes a path as go.mod needs it.
func quotePath(path string) string {
	if plainPath.MatchString(path) {
		return path
	}
	return strconv.Quote(path)
}
