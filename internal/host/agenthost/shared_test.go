package agenthost

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"postrider/internal/test/testkit"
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

func TestSlowAgentDoesNotHoldUpTheOthersOfItsPool(t *testing.T) {
	t.Parallel()
	command, release := blocking(t)
	h := newHost(t, command, ExecOptions{})
	h.slots, h.reserved = make(chan struct{}, 1), map[string]chan struct{}{}

	steps := h.startSteps(3)
	h.waitLog("in flight", 2)
	steps.Go(func() {
		other := step("other")
		other.Agent = "light"
		if _, err := h.Step(t.Context(), other); err != nil {
			t.Error(err)
		}
	})
	testkit.Eventually(t, "the other agent's step starts", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.reserved["light"]) == 1 && len(h.live) == 3
	})

	release()
	steps.Wait()
}

func TestExplicitLimitCoversTheWholeSharedPool(t *testing.T) {
	t.Parallel()
	for procs, want := range map[int]bool{0: true, 1: false} {
		s := NewShared("shop", "true", "true", ExecOptions{Procs: procs}, nil)
		if got := s.reservedSlot("light") != nil; got != want {
			t.Errorf("with the limit %d, an agent has a slot of its own: %t, want %t", procs, got, want)
		}
	}
}

func TestSharedWatchesASettingsFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, other := filepath.Join(dir, ".env"), filepath.Join(dir, "other")
	write := func(path, text string) error { return os.WriteFile(path, []byte(text), 0o600) }

	s := NewShared("shop", "true", "true", ExecOptions{Reload: true}, nil)
	s.Watch([]string{file}, time.Now())
	wantEdit := func(what string, errs ...error) {
		t.Helper()
		testkit.Must(t, errors.Join(errs...))
		if want := s.watcher.version + 1; s.Version() != want {
			t.Errorf("%s was not noticed", what)
		} else if s.Version() != want {
			t.Errorf("%s was noticed twice", what)
		}
	}

	wantEdit("its creation", write(file, "17"))
	wantEdit("an edit", write(file, "21"))
	wantEdit("a rename onto it", write(other, "17"), os.Rename(other, file))
	wantEdit("its removal", os.Remove(file))
	wantEdit("a link in its place", write(other, "21"), os.Symlink(other, file))
	wantEdit("an edit of the link's target", write(other, "17"))
	wantEdit("another target", write(other+"2", "21"), os.Remove(file), os.Symlink(other+"2", file))
}
