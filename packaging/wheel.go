package main

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

const pythonSDK = "sdk/python"

// writeWheel writes the Python SDK and the binary as one package. The binary is the wheel's script, so pip installs it as
// the command itself, and no wrapper stands between it and a signal.
func (r *release) writeWheel(p platform, binary string) (err error) {
	name := "postrider-" + r.version
	info := name + ".dist-info/"

	contents := files{info + "licenses/" + noticesFile: r.docs[noticesFile]}
	if err := contents.add(pythonSDK, "postrider"); err != nil {
		return err
	}
	if contents[name+".data/scripts/postrider"], err = os.ReadFile(binary); err != nil {
		return err
	}
	if contents[info+"METADATA"], err = wheelMetadata(filepath.Join(pythonSDK, "pyproject.toml"), r.version); err != nil {
		return err
	}

	var header strings.Builder
	header.WriteString("Wheel-Version: 1.0\nGenerator: postrider\nRoot-Is-Purelib: false\n")
	for tag := range strings.SplitSeq(p.wheelTags, ".") {
		header.WriteString("Tag: py3-none-" + tag + "\n")
	}
	contents[info+"WHEEL"] = []byte(header.String())
	contents[info+"RECORD"] = append(wheelRecord(contents), info+"RECORD,,\n"...)

	archive, err := r.zip(contents)
	return errors.Join(err, os.WriteFile(filepath.Join(distDir, name+"-py3-none-"+p.wheelTags+".whl"), archive, 0o644))
}

// wheelMetadata converts a pyproject.toml, so that the wheel declares the same as the SDK alone.
func wheelMetadata(path, version string) ([]byte, error) {
	var file struct {
		Project struct {
			Name, Description string
			Classifiers       []string
			RequiresPython    string              `toml:"requires-python"`
			Extras            map[string][]string `toml:"optional-dependencies"`
		}
	}
	if _, err := toml.DecodeFile(path, &file); err != nil {
		return nil, err
	}

	p := &file.Project
	text := fmt.Appendf(nil, "Metadata-Version: 2.1\nName: %s\nVersion: %s\nSummary: %s\nRequires-Python: %s\n",
		p.Name, version, p.Description, p.RequiresPython)
	for _, classifier := range p.Classifiers {
		text = fmt.Appendf(text, "Classifier: %s\n", classifier)
	}
	for _, extra := range slices.Sorted(maps.Keys(p.Extras)) {
		text = fmt.Appendf(text, "Provides-Extra: %s\n", extra)
		for _, requirement := range p.Extras[extra] {
			text = fmt.Appendf(text, "Requires-Dist: %s; extra == %q\n", requirement, extra)
		}
	}
	return text, nil
}

// wheelRecord lists the checksum and the size of each file.
func wheelRecord(contents files) (record []byte) {
	for _, name := range slices.Sorted(maps.Keys(contents)) {
		sum := sha256.Sum256(contents[name])
		record = fmt.Appendf(record, "%s,sha256=%s,%d\n", name, base64.RawURLEncoding.EncodeToString(sum[:]), len(contents[name]))
	}
	return record
}

func (r *release) zip(contents files) ([]byte, error) {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	for _, name := range slices.Sorted(maps.Keys(contents)) {
		header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: r.date}
		header.SetMode(modeOf(name))
		file, err := w.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := file.Write(contents[name]); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}
