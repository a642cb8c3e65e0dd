package starter

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runIn runs a command as a shell does after cd: with the symbolic links of dir in PWD.
func runIn(t *testing.T, dir string, command ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), command[0], command[1:]...)
	c.Dir = dir
	c.Env = append(c.Environ(), "GOPROXY=off", "GOWORK=off", "GIT_CONFIG_GLOBAL="+os.DevNull)

	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%s in %s: %v\n%s", command, dir, err, out)
	}
	return string(out)
}

func commitAll(t *testing.T, dir string) {
	t.Helper()
	runIn(t, dir, "git", "init", "-q")
	runIn(t, dir, "git", "add", "-A")
	runIn(t, dir, "git", "-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "-qm", "Start")
}

func fakeCheckout(t *testing.T, dir string) {
	t.Helper()
	succeed(t, os.MkdirAll(filepath.Join(dir, "durable"), 0o777))
	succeed(t, create(filepath.Join(dir, "go.mod"), "module postrider\n\ngo 1.27.0\n"))
	succeed(t, create(filepath.Join(dir, "durable", "doc.go"), "package durable\n"))
}

// wantResolves checks that the go command finds the checkout from a project, and that ./... stays out of it.
func wantResolves(t *testing.T, project string) {
	t.Helper()
	got := runIn(t, project, "go", "list", "-find", "./...", "postrider/durable")
	if got != "shop\npostrider/durable\n" {
		t.Errorf("go list in %s:\n%s", project, got)
	}
}

func TestModuleIsNamedAfterItsDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	succeed(t, os.Mkdir("charger", 0o777))
	t.Chdir("charger")

	for dir, want := range map[string]string{
		".": "charger", "a/shop/": "shop", "My Shop (2)": "My-Shop-2", "Küche": "K-che", "店": "app", ".hidden.": "hidden",
		"postrider": "postrider-app", "Time": "Time-app", "all": "all-app", "aux": "aux-app", "-x": "x", "a/..": "charger",
	} {
		if got := moduleName(dir); got != want {
			t.Errorf("the module in %q is %q, want %q", dir, got, want)
		}
	}

	standard, err := os.ReadDir(filepath.Join(strings.TrimSpace(runIn(t, ".", "go", "env", "GOROOT")), "src"))
	succeed(t, err)
	for _, entry := range standard {
		if entry.IsDir() && moduleName(entry.Name()) == entry.Name() {
			t.Errorf("a module %s collides with the standard library", entry.Name())
		}
	}
}

func TestGitIgnoresEveryFileOfADatabase(t *testing.T) {
	storage, err := os.ReadFile("../../../docs/reference/storage.md")
	succeed(t, err)
	names := []string{"postrider.fold.db-wal", ".postrider.db.restoring/x", "mine.log"}
	for _, suffix := range regexp.MustCompile("`FILE([^` /]*)").FindAllSubmatch(storage, -1) {
		names = append(names, "postrider.db"+string(suffix[1]))
	}

	for _, old := range []string{"mine.log", "\ufeff*.db\r\nmine.log\r\n"} {
		dir := t.TempDir()
		path := filepath.Join(dir, ".gitignore")
		succeed(t, create(path, old))
		for _, want := range []bool{true, false} {
			if changed, err := IgnoreDatabases(path); changed != want || err != nil {
				t.Fatalf("changed is %t, want %t: %v", changed, want, err)
			}
		}

		runIn(t, dir, "git", "init", "-q")
		got := runIn(t, dir, append([]string{"git", "check-ignore", "orders.db.go", "db/db.go"}, names...)...)
		if want := strings.Join(names, "\n") + "\n"; got != want {
			t.Errorf("after %q, git ignores:\n%s\nwant:\n%s", old, got, want)
		}
	}
}

func TestProjectMovesWithItsCheckout(t *testing.T) {
	for name, c := range map[string]struct{ cwd, project, checkout, want string }{
		"beside":                {"", "shop", "my src", `"../my src"`},
		"inside":                {"my src", "shop", ".", ".."},
		"linked checkout":       {"", "shop", "current", "../current"},
		"both behind a link":    {"link", "shop", "../other", "./_postrider"},
		"project behind a link": {"", "link/shop", "my src", "./_postrider"},
		"out of a link":         {"link", "../shop", "../other", "../other"},
	} {
		t.Run(name, func(t *testing.T) {
			first, second := filepath.Join(t.TempDir(), "first"), filepath.Join(t.TempDir(), "second")
			fakeCheckout(t, filepath.Join(first, "my src"))
			fakeCheckout(t, filepath.Join(first, "disk/deep/other"))
			succeed(t, os.Mkdir(filepath.Join(first, "disk/deep/work"), 0o777))
			succeed(t, os.Symlink("disk/deep/work", filepath.Join(first, "link")))
			succeed(t, os.Symlink("my src", filepath.Join(first, "current")))
			t.Chdir(filepath.Join(first, c.cwd))

			checkout, found := FindCheckout(c.checkout)
			if !found {
				t.Fatal("no checkout")
			}
			_, _, err := checkout.WriteApp(c.project)
			succeed(t, err)
			mod, err := os.ReadFile(filepath.Join(c.project, "go.mod"))
			succeed(t, err)
			if !strings.HasSuffix(string(mod), " => "+c.want+"\n") {
				t.Errorf("go.mod does not point at %s:\n%s", c.want, mod)
			}

			project := strings.TrimPrefix(absolute(c.project), physical(first))
			project = filepath.Join(second, strings.TrimPrefix(project, first))
			succeed(t, os.Rename(first, second))
			wantResolves(t, project)
			wantResolves(t, physical(project))
		})
	}
}

func TestCloneOfAProjectHasItsCopy(t *testing.T) {
	t.Chdir(t.TempDir())
	fakeCheckout(t, "my src")
	commitAll(t, "my src")
	runIn(t, ".", "git", "clone", "-q", "--bare", "my src", "bare.git")

	// This ssh runs the remote command here.
	t.Setenv("GIT_SSH_VARIANT", "simple")
	t.Setenv("GIT_SSH_COMMAND", `sh -c 'eval "$2"' ssh`)
	bare := absolute("bare.git")

	for _, url := range []string{
		"bare.git", "file://" + absolute("my src"), "git+file://" + bare, "ssh://me:secret@host" + bare, "me@host:" + bare,
	} {
		if !IsRepository(url) {
			t.Fatalf("%s is no repository", url)
		}
		project, clone := filepath.Join(t.TempDir(), "shop"), t.TempDir()
		_, _, err := WriteAppWithCopy(t.Context(), project, url)
		succeed(t, err)

		commitAll(t, project)
		runIn(t, clone, "git", "clone", "-q", project, ".")
		wantResolves(t, clone)
	}
}

func TestFailedCopyLeavesNothingAndShowsNoCredentials(t *testing.T) {
	t.Chdir(t.TempDir())
	runIn(t, ".", "git", "init", "-q", "--bare", "empty.git")
	if _, _, err := WriteAppWithCopy(t.Context(), "a/shop", "empty.git"); !errors.Is(err, ErrNotPostrider) {
		t.Errorf("an empty repository: %v", err)
	}

	// This ssh repeats its arguments, and fails.
	t.Setenv("GIT_SSH_VARIANT", "simple")
	t.Setenv("GIT_SSH_COMMAND", `sh -c 'echo "$@": denied >&2' ssh`)
	for _, url := range []string{
		"ssh://me:secret@host/x", "ssh://me:se%63ret@host/x", "secret@host:x", "ssh://me:secret's@host/x?token=secret",
	} {
		_, _, err := WriteAppWithCopy(t.Context(), "a/shop", url)
		if err == nil || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), "denied") {
			t.Errorf("%s: %v", url, err)
		}
	}

	if exists("a") {
		t.Error("the directory remains")
	}
}
