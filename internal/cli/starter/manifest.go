package starter

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// manifestName is the file that marks a directory as a copy of the SDK.
const manifestName = "postrider-sdk.json"

// ErrNotSDK means that a project has something else in the place of the SDK.
var ErrNotSDK = errors.New("is not a copy of the SDK")

// manifest tells the SDK's files from the user's. Projects commit it, so later versions must be able to read it.
type manifest struct {
	Lang    string            `json:"lang"`
	Version string            `json:"version"`
	Files   map[string]string `json:"files"` // the SHA-256 of each file
}

func checksum(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

func (s SDK) manifest() []byte {
	m := manifest{Lang: s.Language.Name, Version: s.Version, Files: map[string]string{}}
	for name, content := range s.files {
		m.Files[name] = checksum(content)
	}
	text, _ := json.MarshalIndent(m, "", "  ") // strings always encode
	return append(text, '\n')
}

// readManifest reads the manifest of the copy at path. It returns the zero value if path is missing or an empty directory.
func readManifest(path string) (m manifest, err error) {
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return m, nil
	case err != nil:
		return m, err
	case info.Mode()&fs.ModeSymlink != 0:
		return m, fmt.Errorf("%s %w, but a symbolic link", path, ErrNotSDK)
	case !info.IsDir():
		return m, fmt.Errorf("%s %w, but a file", path, ErrNotSDK)
	}

	if entries, err := os.ReadDir(path); err != nil || len(entries) == 0 {
		return m, err
	}
	text, err := os.ReadFile(filepath.Join(path, manifestName))
	if errors.Is(err, fs.ErrNotExist) {
		return m, fmt.Errorf("%s %w: it has no %s", path, ErrNotSDK, manifestName)
	}
	if err != nil {
		return m, err
	}

	if json.Unmarshal(text, &m) != nil || m.Lang == "" || m.Version == "" {
		return manifest{}, fmt.Errorf("%s %w: its %s is invalid", path, ErrNotSDK, manifestName)
	}
	return m, nil
}
