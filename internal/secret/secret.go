// Package secret reads passwords, tokens, private keys and certificates from files, as editors and shells save them: with or
// without a byte order mark (BOM), in UTF-8 or UTF-16, and with any line ending. Errors never include a file's contents.
// Private keeps a user's data out of logs.
package secret

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// maxSecret is the most bytes read from a file with a secret. A key file may also contain certificates.
const maxSecret = 1 << 20

// Read returns the first limit bytes of a file, or the whole file if it is shorter. It rejects a file that is world-readable
// or is writable by anyone but its owner. The file may be group-readable, and a container's secret may be world-readable.
func Read(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if mode := fi.Mode().Perm(); runtime.GOOS != "windows" && mode&forbiddenModes(path) != 0 {
		return nil, fmt.Errorf("%s has mode %04o: a secret must not be world-readable, world-writable or group-writable", path, mode)
	}
	return io.ReadAll(io.LimitReader(f, limit))
}

// forbiddenModes returns the permissions that the secret at path must not have. Container runtimes mount secrets in
// /run/secrets, where only that container sees them. The files belong to another user than the container's, and so have
// mode 0444 or 0644.
func forbiddenModes(path string) os.FileMode {
	abs, _ := filepath.Abs(path) // after an error, the strict rule applies
	if strings.HasPrefix(abs, "/run/secrets/") || strings.HasPrefix(abs, "/var/run/secrets/") {
		return 0o022
	}
	return 0o026
}
