package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// writeArchive writes a tar.gz file that unpacks into one directory of the same name.
func (r *release) writeArchive(p platform, binary string) (err error) {
	contents := maps.Clone(r.docs)
	maps.Copy(contents, r.shell)
	if contents["postrider"], err = os.ReadFile(binary); err != nil {
		return err
	}
	dir := "postrider_" + r.version + "_" + p.name
	return r.writeTar(dir+".tar.gz", dir, contents)
}

// writeTar writes a compressed release file that has the contents in one directory.
func (r *release) writeTar(file, dir string, contents files) error {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, name := range slices.Sorted(maps.Keys(contents)) {
		header := &tar.Header{Name: dir + "/" + name, Mode: int64(modeOf(name)), Size: int64(len(contents[name])), ModTime: r.date}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		if _, err := w.Write(contents[name]); err != nil {
			return err
		}
	}
	return errors.Join(w.Close(), os.WriteFile(filepath.Join(distDir, file), compress(archive.Bytes()), 0o644))
}

func compress(b []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(b) // writing to memory does not fail
	_ = w.Close()
	return out.Bytes()
}
