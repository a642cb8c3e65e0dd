package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const consoleLicenses = "internal/web/console/assets/vendor/LICENSES.txt"

// licenseFile matches the names of files with license terms or attributions. The Paho client names two after its licenses.
var licenseFile = regexp.MustCompile(`(?i)^(.*licen[cs]e|copying|copyright|notice|patents|e[dp]l-v)`)

// licenseNotices returns the license files of all code that is linked into the binary of any platform.
func licenseNotices(ctx context.Context) ([]byte, error) {
	goEnv, err := run(ctx, "", nil, "go", "env", "GOVERSION", "GOROOT")
	if err != nil {
		return nil, err
	}
	goVersion, goRoot, _ := strings.Cut(strings.TrimSpace(goEnv), "\n")
	if _, err := os.Stat(filepath.Join(goRoot, "LICENSE")); err != nil {
		goRoot = filepath.Dir(goRoot) // Homebrew's layout
	}

	components := map[string]*component{"Go " + goVersion: {root: goRoot, dirs: map[string]bool{goRoot: true}}}
	for _, p := range platforms {
		const format = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}\t{{.Dir}}\t{{$.Dir}}{{end}}{{end}}"
		list, err := run(ctx, "", p.env(), "go", "list", "-deps", "-f", format, ".")
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(list) {
			fields := strings.Split(strings.TrimSpace(line), "\t")
			name, root := fields[0], fields[1]
			if components[name] == nil {
				components[name] = &component{root: root, dirs: map[string]bool{}}
			}
			for dir := fields[2]; len(dir) >= len(root); dir = filepath.Dir(dir) { // a package may have its own license
				components[name].dirs[dir] = true
			}
		}
	}

	out := bytes.NewBufferString("Postrider's binary includes the following third-party software, unmodified. The source code of each Go module\n" +
		"is available with \"go mod download PATH@VERSION\".\n")
	for _, name := range slices.Sorted(maps.Keys(components)) {
		if err := components[name].writeNotices(out, name); err != nil {
			return nil, err
		}
	}
	err = writeNotice(out, "Libraries of the web console", consoleLicenses)
	return out.Bytes(), err
}

// component is a module, or Go itself.
type component struct {
	root string
	dirs map[string]bool // the directories of the linked packages, and their parents up to root
}

func (c *component) writeNotices(out *bytes.Buffer, name string) error {
	before := out.Len()
	for _, dir := range slices.Sorted(maps.Keys(c.dirs)) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if file := filepath.Join(dir, e.Name()); e.Type().IsRegular() && licenseFile.MatchString(e.Name()) && filepath.Ext(file) != ".go" {
				if err := writeNotice(out, name+": "+file[len(c.root)+1:], file); err != nil {
					return err
				}
			}
		}
	}
	if out.Len() == before {
		return fmt.Errorf("%s has no license file in %s", name, c.root)
	}
	return nil
}

func writeNotice(out *bytes.Buffer, title, file string) error {
	text, err := os.ReadFile(file)
	fmt.Fprintf(out, "\n%[1]s\n%[2]s\n%[1]s\n\n%[3]s\n", strings.Repeat("=", 80), title, bytes.TrimRight(text, "\r\n"))
	return err
}
