package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const nfpm = "github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1"

// writeDeb arranges the files that deb/nfpm.yaml names in a directory under work, and runs nfpm there.
func (r *release) writeDeb(ctx context.Context, p platform, binary, work string) (err error) {
	contents := files{}
	if err := contents.add("packaging", "deb"); err != nil {
		return err
	}
	if contents["postrider"], err = os.ReadFile(binary); err != nil {
		return err
	}
	for name, content := range r.docs {
		contents["doc/"+name] = content
	}
	for name, content := range r.shell {
		if strings.HasPrefix(name, "man/") {
			name, content = name+".gz", compress(content)
		}
		contents[name] = content
	}

	dir := filepath.Join(work, "deb-"+p.debArch)
	if err := contents.write(dir); err != nil {
		return err
	}

	version := debVersion(r.version)
	target, err := filepath.Abs(filepath.Join(distDir, fmt.Sprintf("postrider_%s_%s.deb", version, p.debArch)))
	if err != nil {
		return err
	}
	// dpkg warns about a package without a maintainer whenever it runs.
	env := []string{"ARCH=" + p.debArch, "VERSION=" + version, "MAINTAINER=" + cmp.Or(os.Getenv("MAINTAINER"), "unspecified"),
		fmt.Sprint("SOURCE_DATE_EPOCH=", r.date.Unix())}
	_, err = run(ctx, dir, env, "go", "run", nfpm, "package", "--config", "deb/nfpm.yaml", "--packager", "deb", "--target", target)
	return err
}

// debVersion converts a semantic version. In a Debian version, ~ marks a pre-release, and - would start the package's revision.
func debVersion(semantic string) string {
	return strings.ReplaceAll(strings.Replace(semantic, "-", "~", 1), "-", ".")
}
