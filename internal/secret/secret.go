// Package secret reads files that contain a secret, such as a password or a private key. Errors never include the file's
// contents.
package secret

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime"
)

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

// ReadLine is like Read for a file that contains one line. It removes the line ending, for which it reads up to two bytes
// beyond limit.
func ReadLine(path string, limit int64) ([]byte, error) {
	b, err := Read(path, limit+int64(len("\r\n")))
	return bytes.TrimSuffix(bytes.TrimSuffix(b, []byte("\n")), []byte("\r")), err
}
