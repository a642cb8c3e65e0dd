package sqlite

import (
	"math"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestReservedBlocksAreNotFree(t *testing.T) {
	t.Parallel()
	for want, disk := range map[float64]unix.Statfs_t{
		5 * 4096:    {Bsize: 4096, Blocks: 100, Bfree: 10, Bavail: 5},
		0:           {Bsize: 4096, Blocks: 100, Bfree: 5},
		math.Inf(1): {Bsize: 4096},
	} {
		if got := freeBytes(&disk); got != want {
			t.Errorf("%+v: got %v, want %v", disk, got, want)
		}
	}
}

func TestUnsuitableFileSystemsAreDetected(t *testing.T) {
	t.Parallel()
	for magic, want := range map[uint32]string{
		0x6969: "NFS", 0xff534d42: "SMB", 0xfe534d42: "SMB", 0x517b: "SMB", 0x01021997: "9p", 0x65735546: "FUSE", 0x4d44: "FAT", 0x2011bab0: "FAT",
		0xef53: "", 0x9123683e: "", 0x01021994: "", 0x794c7630: "", 0x58465342: "", 0xf2f52010: "", // ext4, btrfs, tmpfs, overlay, XFS, F2FS
	} {
		if kind, risk := riskOf(magic); kind != want || (risk == "") != (want == "") {
			t.Errorf("%#x: got kind %q, risk %q, want kind %q", magic, kind, risk, want)
		}
	}
	dir := t.TempDir()
	if d, err := DiskOf(filepath.Join(dir, "none.db")); err != nil || d.FreeBytes <= 0 || d.WriteErr != nil || filepath.Base(d.Dir) != filepath.Base(dir) {
		t.Errorf("%+v, %v", d, err)
	}
	if _, err := DiskOf(filepath.Join(dir, "no", "folder.db")); err == nil {
		t.Error("DiskOf succeeded for a missing directory")
	}
}
