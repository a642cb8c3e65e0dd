// Package secret reads passwords, tokens, private keys and certificates from files, as editors and shells save them: with or
// without a byte order mark (BOM), in UTF-8 or UTF-16, and with any line ending. Errors never include a file's contents.
package secret

import (
	"fmt"
	"io"
	"os"
	"runtime"
)

// maxSecret is the most bytes read from a file with a secret. A key file may also contain certificates.
const maxSecret = 1 << 20

// Read returns the first limit bytes of a file, or the whole file if it is shorter. It rejects a file that is world-readable
// or is writable by anyone but its owner. The file may be group-readable, because containers commonly receive secrets that
// way.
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
	if mode := fi.Mode().Perm(); runtime.GOOS != "windows" && mode&0o026 != 0 {
		return nil, fmt.Errorf("%s has mode %04o: a secret must not be world-readable, world-writable or group-writable", path, mode)
	}
	return io.ReadAll(io.LimitReader(f, limit))
}
