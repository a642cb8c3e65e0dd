package starter

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

var (
	//go:embed templates/shop/main.go
	goApp string
	//go:embed templates/shop/main_test.go
	goAppTest string

	ourModule = regexp.MustCompile(`\Amodule postrider\s+go (\S+)`)
)

const goAppMod = `module shop

go %s

require postrider v0.0.0

tool postrider/durable/cmd/durablevet

// Postrider's module has no public address, so it comes from a checkout.
replace postrider => %q
`

// Checkout is a directory with Postrider's source.
type Checkout struct {
	Dir       string // an absolute path
	goVersion string
}

// FindCheckout returns the checkout that contains dir. It must have the module postrider with its package durable.
func FindCheckout(dir string) (c Checkout, found bool) {
	dir, err := filepath.Abs(dir)
	for previous := ""; err == nil && dir != previous; previous, dir = dir, filepath.Dir(dir) {
		mod, _ := os.ReadFile(filepath.Join(dir, "go.mod")) // an unreadable file does not match
		match := ourModule.FindSubmatch(mod)
		if info, err := os.Stat(filepath.Join(dir, "durable")); match != nil && err == nil && info.IsDir() {
			return Checkout{Dir: dir, goVersion: string(match[1])}, true
		}
	}
	return Checkout{}, false
}

// WriteApp writes the starter app in Go into dir, as [App.Write] does. It also returns the arguments of the go commands
// that must run in dir before the app builds.
func (c Checkout) WriteApp(dir string) (created []string, setup [][]string, err error) {
	files := []file{{"main.go", goApp}, {"main_test.go", goAppTest}}
	if _, err := os.Lstat(filepath.Join(dir, "go.mod")); err != nil {
		files = append(files, file{"go.mod", fmt.Sprintf(goAppMod, c.goVersion, c.Dir)})
	} else {
		setup = append(setup, []string{"mod", "edit", "-require=postrider@v0.0.0", "-replace=postrider=" + c.Dir})
	}

	setup = append(setup, []string{"mod", "tidy"})
	if inWorkspace(dir) {
		setup = append(setup, []string{"work", "use", "."})
	}

	created, _, err = createAll(dir, files)
	return created, setup, err
}
