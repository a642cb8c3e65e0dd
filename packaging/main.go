// Packaging builds the release files: an archive, a wheel and an npm package for each platform, deb packages for Linux,
// and their checksums. Run it with make dist, from the repository's root.
package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"postrider/internal/cli"
)

// platform is a target of the release.
type platform struct {
	name         string // appears in the archive's name
	goos, goarch string
	debArch      string // empty if there is no deb package
	npmCPU       string
	wheelTags    string // separated by dots, as in the wheel's name
}

// A static binary runs with glibc and with musl. Go needs macOS 13.
var platforms = []platform{
	{"linux_amd64", "linux", "amd64", "amd64", "x64", "manylinux2014_x86_64.musllinux_1_1_x86_64"},
	{"linux_arm64", "linux", "arm64", "arm64", "arm64", "manylinux2014_aarch64.musllinux_1_1_aarch64"},
	{"linux_armv7", "linux", "arm", "armhf", "arm", "manylinux2014_armv7l.musllinux_1_1_armv7l"},
	{"macos_amd64", "darwin", "amd64", "", "x64", "macosx_13_0_x86_64"},
	{"macos_arm64", "darwin", "arm64", "", "arm64", "macosx_13_0_arm64"},
}

func (p platform) env() []string {
	return []string{"GOOS=" + p.goos, "GOARCH=" + p.goarch, "GOARM=7", "GOARM64=v8.0", "GOAMD64=v1", "CGO_ENABLED=0"}
}

// release is what the files of all platforms share.
type release struct {
	version string    // without the leading v
	date    time.Time // the commit's date, so that building it again gives the same files
	docs    files     // the manual, at its paths in the repository, and the license notices
	shell   files     // man pages and completions
}

const distDir, noticesFile = "dist", "THIRD_PARTY_NOTICES.txt"

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	err := build(ctx)
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "make dist:", err)
		os.Exit(1) //nolint:forbidigo // this is main
	}
}

func build(ctx context.Context) (err error) {
	if err := errors.Join(os.RemoveAll(distDir), os.Mkdir(distDir, 0o755)); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "postrider-dist-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()

	var r *release
	for _, p := range platforms {
		fmt.Fprintln(os.Stderr, "building", p.name)
		binary := filepath.Join(work, p.name)
		if _, err := run(ctx, "", p.env(), "make", "build", "BINARY="+binary); err != nil {
			return err
		}
		if r == nil {
			if r, err = newRelease(ctx, binary); err != nil {
				return err
			}
		}

		if err := r.writeArchive(p, binary); err != nil {
			return fmt.Errorf("write the archive for %s: %w", p.name, err)
		}
		if err := r.writeWheel(p, binary); err != nil {
			return fmt.Errorf("write the wheel for %s: %w", p.name, err)
		}
		if err := r.writeNPM(p, binary); err != nil {
			return fmt.Errorf("write the npm package for %s: %w", p.name, err)
		}
		if p.debArch != "" {
			if err := r.writeDeb(ctx, p, binary, work); err != nil {
				return fmt.Errorf("write the deb package for %s: %w", p.name, err)
			}
		}
	}

	return writeChecksums()
}

// newRelease takes the commit's date from a binary.
func newRelease(ctx context.Context, binary string) (*release, error) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	r := &release{version: cli.Version, date: time.Now()}
	for _, s := range info.Settings {
		if date, err := time.Parse(time.RFC3339, s.Value); s.Key == "vcs.time" && err == nil {
			r.date = date
		}
	}
	if r.docs, err = readManual("."); err != nil {
		return nil, err
	}
	if r.docs[noticesFile], err = licenseNotices(ctx); err != nil {
		return nil, fmt.Errorf("collect license notices: %w", err)
	}
	if r.shell, err = completions(); err != nil {
		return nil, err
	}
	pages, err := manPages(r.version, r.date)
	maps.Copy(r.shell, pages)
	return r, err
}

// writeChecksums writes a file in the format of sha256sum.
func writeChecksums() error {
	all := files{}
	if err := all.add(distDir, "."); err != nil {
		return err
	}
	var sums strings.Builder
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(all[name]), name)
		fmt.Fprintln(os.Stderr, "wrote", filepath.Join(distDir, name))
	}
	return os.WriteFile(filepath.Join(distDir, "SHA256SUMS"), []byte(sums.String()), 0o644)
}

// run returns the standard output of a command. env is added to this process's environment.
func run(ctx context.Context, dir string, env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, cmp.Or(stderr.String(), string(out)))
	}
	return string(out), nil
}
