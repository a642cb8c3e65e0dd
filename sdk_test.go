package main

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// A new source file that the patterns in main.go miss would break only the users' copies.
func TestBinaryEmbedsTheSDKSourcesAndNoTests(t *testing.T) {
	list := func(files fs.FS) (names []string) {
		err := fs.WalkDir(files, "sdk", func(name string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			generated := slices.Contains([]string{"__pycache__", "node_modules", "build"}, d.Name()) ||
				strings.HasPrefix(d.Name(), ".") || path.Ext(name) == ".egg-info"
			if files != fs.FS(sdkSources) && d.IsDir() && (generated || strings.HasPrefix(d.Name(), "test")) {
				return fs.SkipDir
			}
			if !d.IsDir() && !generated && d.Name() != "tsconfig.json" && name != "sdk/README.md" {
				names = append(names, name)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return names
	}

	if embedded, sources := list(sdkSources), list(os.DirFS(".")); !slices.Equal(embedded, sources) {
		t.Errorf("the binary embeds\n%q\nbut the sources are\n%q", embedded, sources)
	}
}
