package bintest

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// Uncached returns a copy of a binary that is not in the page cache, as after a boot. It needs GNU dd.
//
// Linux maps a cached file in pieces as large as the writes that made it. The resident memory of one program therefore
// differs by up to 8 MiB, depending on how its file was written.
func Uncached(t testing.TB, binary string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), filepath.Base(binary))

	for _, cmd := range []*exec.Cmd{
		exec.CommandContext(t.Context(), "cp", binary, path),
		exec.CommandContext(t.Context(), "dd", "of="+path, "count=0", "oflag=nocache", "conv=notrunc,fdatasync"),
	} {
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
	return path
}
