package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
)

const javaScriptSDK = "sdk/javascript"

// writeNPM writes the JavaScript SDK and the binary as one package. npm links the command to the binary itself, so the
// package needs neither a wrapper nor an install script.
func (r *release) writeNPM(p platform, binary string) error {
	text, err := os.ReadFile(filepath.Join(javaScriptSDK, "package.json"))
	if err != nil {
		return err
	}
	var manifest map[string]any
	var listed struct{ Files []string }
	if err := errors.Join(json.Unmarshal(text, &manifest), json.Unmarshal(text, &listed)); err != nil {
		return err
	}

	contents := files{noticesFile: r.docs[noticesFile]}
	if err := contents.add(javaScriptSDK, listed.Files...); err != nil {
		return err
	}
	if contents["bin/postrider"], err = os.ReadFile(binary); err != nil {
		return err
	}

	manifest["bin"] = map[string]string{"postrider": "bin/postrider"}
	manifest["files"] = append(listed.Files, "bin", noticesFile)
	manifest["os"], manifest["cpu"] = []string{p.goos}, []string{p.npmCPU}
	if contents["package.json"], err = json.MarshalIndent(manifest, "", "  "); err != nil {
		return err
	}

	return r.writeTar("postrider_"+r.version+"_npm_"+p.name+".tgz", "package", contents)
}
