package starter

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

var (
	// ErrEdited means that an update would discard what the user has written.
	ErrEdited = errors.New("would lose your changes")

	// ErrInsideSDK means that a copy of the SDK was given in place of its project.
	ErrInsideSDK = errors.New("is a copy of the SDK, not a project")
)

// Update is the difference between a project's copy of the SDK and the embedded one.
type Update struct {
	Path     string // the path of the SDK's copy
	Previous string // the copy's version, or "" if the project had none

	// These files are relative to Path. Kept lists the user's own.
	Added, Changed, Removed, Kept []string

	staleManifest bool
	old           []string // everything in the copy except caches, parents first
	caches        []string
}

// UpToDate reports whether there is nothing to write.
func (u *Update) UpToDate() bool {
	return len(u.Added)+len(u.Changed)+len(u.Removed) == 0 && !u.staleManifest
}

// Install adds the SDK to the project in dir, which it creates if necessary, or updates the project's copy. It removes
// only files that it wrote itself, and changes nothing if one of those was edited.
func (s SDK) Install(dir string) (*Update, error) {
	update, err := s.plan(dir)
	if err != nil || update.UpToDate() {
		return update, err
	}

	created, err := makeDir(dir)
	if err == nil {
		err = s.apply(update)
	}
	if err != nil {
		return nil, errors.Join(err, removeEach(created))
	}
	return update, nil
}

// plan compares the copy in dir with the SDK. It writes nothing.
func (s SDK) plan(dir string) (*Update, error) {
	if _, err := os.Stat(filepath.Join(dir, manifestName)); err == nil {
		return nil, fmt.Errorf("%s %w", dir, ErrInsideSDK)
	}

	u := &Update{Path: filepath.Join(dir, SDKDir)}
	installed, err := readManifest(u.Path)
	if err != nil {
		return nil, err
	}
	if installed.Lang != "" && installed.Lang != s.Language.Name {
		return nil, fmt.Errorf("%s %w for %s, but of the one for %q", u.Path, ErrNotSDK, s.Language.Name, installed.Lang)
	}
	u.Previous = installed.Version

	files, err := u.scan()
	if err != nil {
		return nil, err
	}

	var edited []string
	for _, name := range files {
		wanted, needed := s.files[name]
		written, listed := installed.Files[name]
		if name == manifestName {
			wanted, needed = s.manifest(), true
		}
		if !needed && !listed {
			u.Kept = append(u.Kept, name)
			continue
		}

		content, err := os.ReadFile(filepath.Join(u.Path, name))
		content = bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n")) // git may have converted the line endings
		switch {
		case err != nil:
			return nil, err
		case needed && bytes.Equal(content, wanted):
		case name == manifestName:
			u.staleManifest = true
		case checksum(content) != written:
			edited = append(edited, name)
		case needed:
			u.Changed = append(u.Changed, name)
		default:
			u.Removed = append(u.Removed, name)
		}
	}
	if len(edited) > 0 {
		return nil, fmt.Errorf("updating %s %w to %s", u.Path, ErrEdited, strings.Join(edited, ", "))
	}

	for _, name := range slices.Sorted(maps.Keys(s.files)) {
		if !slices.Contains(files, name) {
			u.Added = append(u.Added, name)
		}
	}
	return u, nil
}

// scan lists the existing copy, and returns its files. It leaves out Python's bytecode, which would be stale, and
// pip's build of the copy, from which the next installation would get the old modules too.
func (u *Update) scan() (files []string, err error) {
	err = fs.WalkDir(os.DirFS(u.Path), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case name == "." && errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return fmt.Errorf("read %s: %w", u.Path, err)
		case d.IsDir() && (d.Name() == "__pycache__" || name == "build/lib/"+SDKDir):
			u.caches = append(u.caches, name)
			return fs.SkipDir
		case !d.IsDir():
			files = append(files, name)
		}
		u.old = append(u.old, name)
		return nil
	})
	return files, err
}

// apply builds the new copy beside the old one, and then puts it in place. A program that starts meanwhile, or after a
// crash, finds one of the two complete.
func (s SDK) apply(u *Update) error {
	staging := filepath.Join(filepath.Dir(u.Path), "."+SDKDir+"-"+rand.Text()[:8])
	if err := os.Mkdir(staging, 0o777); err != nil {
		return err
	}

	err := s.stage(staging, u)
	if err == nil && u.old == nil {
		err = os.Rename(staging, u.Path)
	} else if err == nil {
		err = exchange(staging, u.Path)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(staging))
	}

	if err := u.removeOld(staging); err != nil {
		return fmt.Errorf("%s is updated, but a part of the old copy remains: %w", u.Path, err)
	}
	return nil
}

// stage fills an empty directory with the SDK and the user's files.
func (s SDK) stage(staging string, u *Update) error {
	for _, name := range u.old {
		if err := u.carryOver(name, staging); err != nil {
			return err
		}
	}

	files := maps.Clone(s.files)
	files[manifestName] = s.manifest()
	for name, content := range files {
		target := filepath.Join(staging, name)
		if err := os.MkdirAll(filepath.Dir(target), 0o777); err != nil {
			return err
		}
		if err := create(target, string(content)); err != nil {
			return err
		}
	}
	return nil
}

// carryOver gives the new copy an entry of the old one, unless that belongs to the SDK.
func (u *Update) carryOver(name, staging string) error {
	source, target := filepath.Join(u.Path, name), filepath.Join(staging, name)
	info, err := os.Lstat(source)
	if err != nil {
		return err
	}

	inside := func(file string) bool { return strings.HasPrefix(file, name+"/") }
	switch {
	case info.IsDir() && slices.ContainsFunc(u.Removed, inside) && !slices.ContainsFunc(u.Kept, inside):
		return nil
	case info.IsDir():
		return errors.Join(os.MkdirAll(target, 0o777), os.Chmod(target, info.Mode()))
	case !slices.Contains(u.Kept, name):
		return nil
	case info.Mode()&fs.ModeSymlink != 0:
		link, err := os.Readlink(source)
		if err != nil {
			return err
		}
		return os.Symlink(link, target)
	}

	// A hard link keeps the file's attributes, and what a program writes to it meanwhile. FAT has none.
	if err := os.Link(source, target); err == nil || !info.Mode().IsRegular() {
		return err
	}
	content, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	return os.WriteFile(target, content, info.Mode())
}

// removeOld removes what scan has listed from the old copy. A file that has appeared since then stays.
func (u *Update) removeOld(dir string) error {
	var paths []string
	for _, name := range u.old {
		paths = append(paths, filepath.Join(dir, name))
	}
	for _, name := range u.caches {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return removeEach(paths)
}

// exchangeInSteps swaps two directories where that cannot be done atomically. For a moment, b is missing.
func exchangeInSteps(a, b string) error {
	aside := a + ".old"
	if err := os.Rename(b, aside); err != nil {
		return err
	}
	if err := os.Rename(a, b); err != nil {
		return errors.Join(err, os.Rename(aside, b))
	}
	return os.Rename(aside, a)
}
