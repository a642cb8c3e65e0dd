package starter

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// release returns a Python SDK whose files are given as pairs of a name and a content.
func release(version string, pairs ...string) SDK {
	s := SDK{Language: languages[0], Version: version, files: map[string][]byte{}}
	for pair := range slices.Chunk(pairs, 2) {
		s.files[pair[0]] = []byte(pair[1])
	}
	return s
}

var (
	oldSDK = release("1", "same.py", "same\n", "changed.py", "old\n", "obsolete.py", "old\n", "gone/a.py", "", "mixed/a.py", "")
	newSDK = release("2", "same.py", "same\n", "changed.py", "new\n", "added.py", "new\n")
)

func install(t *testing.T, s SDK, dir string) *Update {
	t.Helper()
	u, err := s.Install(dir)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o777), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// tree returns the content of each file below dir, the target of each link, and "/" for each directory.
func tree(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
		case d.IsDir():
			all[name] = "/"
		case d.Type() == fs.ModeSymlink:
			all[name], err = os.Readlink(filepath.Join(dir, name))
		default:
			var content []byte
			content, err = os.ReadFile(filepath.Join(dir, name))
			all[name] = string(content)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestUpdateRemovesObsoleteFilesAndKeepsTheUsers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	install(t, oldSDK, dir)
	write(t, dir, "postrider/mixed/notes.txt", "mine")
	write(t, dir, "postrider/__pycache__/changed.pyc", "stale")
	write(t, dir, "postrider/build/lib/postrider/obsolete.py", "stale")
	write(t, dir, "postrider/changed.py", "old\r\n")
	if err := errors.Join(os.Symlink("nowhere", dir+"/postrider/link"), os.Mkdir(dir+"/postrider/empty", 0o777)); err != nil {
		t.Fatal(err)
	}

	u := install(t, newSDK, dir)

	got := strings.Join(slices.Concat([]string{u.Previous, "+"}, u.Added, []string{"~"}, u.Changed, []string{"-"}, u.Removed,
		[]string{"="}, u.Kept), " ")
	if want := "1 + added.py ~ changed.py - gone/a.py mixed/a.py obsolete.py = link mixed/notes.txt"; got != want {
		t.Errorf("the update reports %q, want %q", got, want)
	}
	want := map[string]string{
		"postrider": "/", "postrider/" + manifestName: string(newSDK.manifest()),
		"postrider/same.py": "same\n", "postrider/changed.py": "new\n", "postrider/added.py": "new\n",
		"postrider/mixed": "/", "postrider/mixed/notes.txt": "mine", "postrider/link": "nowhere", "postrider/empty": "/",
		"postrider/build": "/", "postrider/build/lib": "/",
	}
	if got := tree(t, dir); !maps.Equal(got, want) {
		t.Errorf("the project has %q, want %q", got, want)
	}
	if info, err := os.Stat(dir + "/postrider/mixed/notes.txt"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the user's file has lost its mode: %v, %v", info, err)
	}
	if !install(t, newSDK, dir).UpToDate() {
		t.Error("a second update finds changes")
	}
}

func TestRefusedUpdateChangesNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		file, text string
		want       error
	}{
		"edited file":                 {"same.py", "mine", ErrEdited},
		"edited obsolete file":        {"obsolete.py", "mine", ErrEdited},
		"user's file with a new name": {"added.py", "mine", ErrEdited},
		"directory with a new name":   {"added.py/notes.txt", "mine", ErrExists},
		"invalid manifest":            {manifestName, "<<<<<<<", ErrNotSDK},
		"other language":              {manifestName, `{"lang": "node", "version": "1"}`, ErrNotSDK},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			install(t, oldSDK, dir)
			write(t, dir, "postrider/"+c.file, c.text)
			before := tree(t, dir)

			if _, err := newSDK.Install(dir); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			if after := tree(t, dir); !maps.Equal(before, after) {
				t.Errorf("the project has changed from %q to %q", before, after)
			}
		})
	}
}

func TestManifestCannotRemoveFilesOutsideTheCopy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write(t, dir, "app.py", "mine")
	write(t, dir, "postrider/"+manifestName, string(release("1", "../app.py", "mine").manifest()))

	install(t, newSDK, dir)

	if got := tree(t, dir)["app.py"]; got != "mine" {
		t.Errorf("app.py has %q", got)
	}
}

func TestFailedInitLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	unwritable := release("1", "a.py", "", strings.Repeat("x", 300), "")

	if _, err := (App{SDK: unwritable, Dir: filepath.Join(dir, "new", "app")}).Write(); err == nil {
		t.Error("wrote a file whose name is too long")
	}
	if left := tree(t, dir); len(left) > 0 {
		t.Errorf("left %q", left)
	}
}

// A reader finds no partial file, and on Linux, which has an atomic exchange, always finds the directory.
func TestReaderSeesAWholeCopyDuringUpdates(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	install(t, oldSDK, dir)

	done := make(chan struct{})
	var reader sync.WaitGroup
	defer reader.Wait()
	defer close(done)
	reader.Go(func() {
		for {
			text, err := os.ReadFile(dir + "/postrider/changed.py")
			if err == nil && len(text) != 4 {
				t.Errorf("read %q", text)
				return
			}
			if _, err := os.Stat(dir + "/postrider"); err != nil && runtime.GOOS == "linux" {
				t.Error(err)
				return
			}
			select {
			case <-done:
				return
			default:
			}
		}
	})

	for range 10 {
		install(t, newSDK, dir)
		install(t, oldSDK, dir)
	}

	// The gap between two renames is short, so finding one takes more rounds than whole updates allow.
	write(t, dir, "other/changed.py", "new\n")
	for range 2000 {
		if err := exchange(dir+"/other", dir+"/postrider"); err != nil {
			t.Fatal(err)
		}
	}
}

func TestExchangeInStepsSwapsDirectories(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write(t, dir, "a/file", "a")
	write(t, dir, "b/file", "b")

	if err := exchangeInSteps(dir+"/a", dir+"/b"); err != nil {
		t.Fatal(err)
	}
	if got, want := tree(t, dir), (map[string]string{"a": "/", "a/file": "b", "b": "/", "b/file": "a"}); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
