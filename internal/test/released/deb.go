package released

import (
	"os"
	"path/filepath"
	"testing"
)

// nativeOnly limits a release's packaging program to the platform of this machine.
const nativeOnly = `package main

import (
	"runtime"
	"slices"
)

func init() {
	platforms = slices.DeleteFunc(platforms, func(p platform) bool { return p.goos != "linux" || p.goarch != runtime.GOARCH })
}
`

// Deb returns the path of the release's deb package for this machine. The release's own packaging program builds it
// around Binary, beside which it is cached.
func (r *Release) Deb(t testing.TB) string {
	t.Helper()
	binary := r.Binary(t)
	r.building.Lock()
	defer r.building.Unlock()

	path := binary + ".deb"
	if _, err := os.Stat(path); err == nil {
		return path
	}

	source := r.Extract(t)
	must(t, os.WriteFile(filepath.Join(source, "packaging", "native.go"), []byte(nativeOnly), 0o600))
	must(t, os.WriteFile(filepath.Join(source, "Makefile"), []byte(`build:; cp "$$RELEASED" "$(BINARY)"`), 0o600))
	must(t, runTool(source, "env", "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false -trimpath", "GOWORK=off", "RELEASED="+binary,
		"go", "run", "./packaging"))

	// With the rename, concurrent test runs never see a partial file.
	must(t, runTool(source, "sh", "-ec", `cp dist/*.deb "$0.$$"; mv "$0.$$" "$0"`, path))
	return path
}
