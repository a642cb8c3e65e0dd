package sqlite

import (
	"bytes"
	"os"
	"testing"
)

// Zeros take no space on a file system that compresses them, or whose fallocate leaves a hole.
func TestSpareFileHasNoRunOfZeros(t *testing.T) {
	t.Parallel()
	spare := spareFile{db: newPath(t)}
	spare.refill(spareForStart, 0)
	spare.refill(spareBytes, 0)

	content, err := os.ReadFile(spare.db + spareSuffix)
	if zeros := bytes.Index(content, make([]byte, 64)); err != nil || len(content) != spareBytes || zeros >= 0 {
		t.Errorf("read %d bytes, with zeros at %d: %v", len(content), zeros, err)
	}
}
