package sqlite

import (
	"fmt"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Disk is the file system that a database lies on, or would.
type Disk struct {
	Dir        string
	FreeBytes  float64 // bytes left for this user; infinite where the file system has no size
	FileSystem string  // "": there is nothing to say against it
	Risk       string  // what can happen to a database there
	WriteErr   error   // why this user can make no files there; nil: it can
}

// DiskOf looks at the disk of the database at path, which may be missing. It opens no file.
func DiskOf(path string) (Disk, error) {
	abs, err := realPath(path)
	if err != nil {
		return Disk{}, err
	}
	d := Disk{Dir: filepath.Dir(abs)}
	var disk unix.Statfs_t
	if err := unix.Statfs(d.Dir, &disk); err != nil {
		return d, &os.PathError{Op: "look at the disk of", Path: d.Dir, Err: err}
	}
	d.FreeBytes = freeBytes(&disk, os.Geteuid() == 0)
	d.FileSystem, d.Risk = riskOf(uint32(disk.Type)) // all magic numbers have 32 bits, on some machines with a sign
	d.WriteErr = unix.Access(d.Dir, unix.W_OK|unix.X_OK)
	return d, nil
}

const (
	riskNetwork = "processes on two machines do not see each other's locks and shared memory, and can damage the database"
	riskFAT     = "files are at most 4 GiB there, everybody may read them, and a power cut can damage them"
)

// riskOf knows file systems by the numbers that Linux has for them (statfs(2)).
func riskOf(magic uint32) (kind, risk string) {
	switch magic {
	case 0x6969:
		return "NFS", riskNetwork
	case 0x517b, 0xff534d42, 0xfe534d42:
		return "SMB", riskNetwork
	case 0x01021997: // also folders that a virtual machine has of its host
		return "9p", riskNetwork
	case 0x786f4256:
		return "vboxsf", riskNetwork
	case 0x00c36400:
		return "Ceph", riskNetwork
	case 0x5346414f, 0x6b414653:
		return "AFS", riskNetwork
	case 0x65735546: // sshfs and virtiofs, but local ones too
		return "FUSE", "if it is shared with another machine, " + riskNetwork
	case 0x4d44, 0x2011bab0:
		return "FAT", riskFAT
	}
	return "", ""
}

// Disk is how many bytes are left on the database's file system, for this user, and how many it has. What is left is
// infinite, and the size 0, where it says no size, as some do that are served by a program.
func (s *Store) Disk() (left, size float64, err error) {
	if left, size, err = s.disk(filepath.Dir(s.path)); err != nil {
		return 0, 0, fmt.Errorf("look at the disk of %s: %w", filepath.Base(s.path), err)
	}
	return left, size, nil
}

func statfs(dir string) (free, size float64, err error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return 0, 0, err
	}
	return freeBytes(&disk, os.Geteuid() == 0), float64(disk.Blocks) * float64(disk.Bsize), nil
}

func freeBytes(disk *unix.Statfs_t, superuser bool) float64 {
	switch {
	case disk.Blocks == 0:
		return math.Inf(1)
	case superuser: // what is kept for it counts
		return float64(disk.Bfree) * float64(disk.Bsize)
	}
	return float64(disk.Bavail) * float64(disk.Bsize)
}
