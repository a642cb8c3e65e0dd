package kind

import (
	"path/filepath"
	"testing"
	"time"
)

func TestSharedWatchesIndirectJavaScriptImports(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	imported := map[string]string{
		"app/shop.mjs":          `import { a } from "./lib/a.js"; import "postrider";`,
		"app/lib/a.js":          `export * from '../rules/b'; const c = await import( "../../common/c.js" );`,
		"app/rules/b/index.cjs": `require("../../lib/a.js"); require("./missing"); require("./data.json")`,
		"common/c.ts":           "",
	}
	others := []string{"app/generated/out.js", "app/rules/b/data.json"}
	for name, text := range imported {
		writeFile(t, filepath.Join(dir, name), text)
	}
	for _, name := range others {
		writeFile(t, filepath.Join(dir, name), "")
	}

	command := "node " + filepath.Join(dir, "app/shop.mjs")
	s := NewShared("shop", command, command, ExecOptions{Reload: true}, nil)
	s.Watch(nil, time.Now().Add(time.Hour))
	if s.Version() != 0 {
		t.Error("a file that was only discovered counts as an edit")
	}

	for name, text := range imported {
		before := s.Version()
		if writeFile(t, filepath.Join(dir, name), text+"\n"); s.Version() == before {
			t.Errorf("an edit of %s was not noticed", name)
		}
	}
	for _, name := range others {
		before := s.Version()
		if writeFile(t, filepath.Join(dir, name), "\n"); s.Version() != before {
			t.Errorf("%s is watched", name)
		}
	}
}

func TestSharedNoticesAnEditDuringTheStart(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "rules.py")
	writeFile(t, file, "")

	s := NewShared("shop", "true", "true", ExecOptions{Reload: true}, nil)
	if s.Watch([]string{file}, time.Now().Add(-time.Hour)); s.Version() != 1 {
		t.Errorf("the version is %d, want 1", s.Version())
	}
}

func TestProgramName(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"python3 -u /opt/shop.py":                "shop.py",
		"cd app && KEY=secret node 'shop.mjs'":   "shop.mjs",
		"exec env KEY=a/secret ./bin/shop --log": "shop",
		"npm start":                              "npm",
		"":                                       "app",
	} {
		if got := ProgramName(command); got != want {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
	}
}
