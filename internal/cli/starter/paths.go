package starter

import (
	"os"
	"path/filepath"
	"strings"
)

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// physical returns the absolute path without symbolic links, as far as the path exists.
func physical(path string) string {
	if !filepath.IsAbs(path) {
		wd, _ := filepath.Abs(".") // without a working directory, no file can be written either
		if !filepath.IsAbs(wd) {
			return path
		}
		path = filepath.Join(physical(wd), path)
	}

	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(physical(parent), filepath.Base(path))
	}
	return path
}

// absolute is like filepath.Abs, but is also right for a ".." that leaves a working directory behind a symbolic link.
func absolute(path string) string {
	if named, err := filepath.Abs(path); err == nil && physical(named) == physical(path) {
		return named
	}
	return physical(path)
}

// relative returns a path from dir to target for a replace directive. The go command joins that path to the working
// directory as text, and the user may enter dir with or without its symbolic links. portable is false if no path works
// both ways; the path is then right for the file system.
func relative(dir, target string) (path string, portable bool) {
	named, resolved := absolute(dir), physical(dir)
	leadsToTarget := func(from string) bool { return physical(filepath.Join(from, path)) == physical(target) }

	for _, ends := range [][2]string{{named, absolute(target)}, {resolved, physical(target)}} {
		path, _ = filepath.Rel(ends[0], ends[1]) // both are absolute
		if !strings.HasPrefix(path+"/", "../") {
			path = "./" + path
		}
		if leadsToTarget(named) && leadsToTarget(resolved) {
			return path, true
		}
	}
	return path, false
}
