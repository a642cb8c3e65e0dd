package sqlite

import (
	"fmt"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Disk describes the file system that holds a database, or would hold a new one.
type Disk struct {
	Dir        string
	FreeBytes  float64 // bytes available to ordinary users; +Inf if the file system reports no size
	FileSystem string  // type of the file system if it has a known risk; otherwise empty
	Risk       string  // description of that risk, for users
	WriteErr   error   // why this user cannot create files in Dir; nil if Dir is writable
}

// DiskOf describes the file system of the database at path. The database need not exist, and DiskOf opens no file.
func DiskOf(path string) (Disk, error) {
	abs, err := realPath(path)
	if err != nil {
		return Disk{}, err
	}
	d := Disk{Dir: filepath.Dir(abs)}
	var disk unix.Statfs_t
	if err := unix.Statfs(d.Dir, &disk); err != nil {
		return d, &os.PathError{Op: "inspect file system of", Path: d.Dir, Err: err}
	}
	d.FreeBytes = freeBytes(&disk)
	d.FileSystem, d.Risk = riskOf(uint32(disk.Type)) // magic numbers have 32 bits, but the field is signed on some platforms
	d.WriteErr = unix.Access(d.Dir, unix.W_OK|unix.X_OK)
	return d, nil
}

const (
	riskNetwork = "processes on different machines do not share locks or memory, and can corrupt the database"
	riskFAT     = "files are limited to 4 GiB, are readable by all users, and can be corrupted by a power loss"
)

// riskOf returns the name and risk of a file system that is unsafe for a database, given its Linux statfs(2) magic number.
// For any other file system it returns empty strings.
func riskOf(magic uint32) (kind, risk string) {
	switch magic {
	case 0x6969:
		return "NFS", riskNetwork
	case 0x517b, 0xff534d42, 0xfe534d42:
		return "SMB", riskNetwork
	case 0x01021997: // includes host directories shared with a virtual machine
		return "9p", riskNetwork
	case 0x786f4256:
		return "vboxsf", riskNetwork
	case 0x00c36400:
		return "Ceph", riskNetwork
	case 0x5346414f, 0x6b414653:
		return "AFS", riskNetwork
	case 0x65735546: // sshfs and virtiofs, but also local file systems
		return "FUSE", "if it is shared with another machine, " + riskNetwork
	case 0x4d44, 0x2011bab0:
		return "FAT", riskFAT
	}
	return "", ""
}

// Disk returns the bytes available to any user on the database's file system, and the file system's total size. If the
// file system reports no size, as some FUSE file systems do, left is +Inf and size is 0.
func (s *Store) Disk() (left, size float64, err error) {
	if left, size, err = s.disk(filepath.Dir(s.path)); err != nil {
		return 0, 0, fmt.Errorf("check free disk space for %s: %w", filepath.Base(s.path), err)
	}
	return left, size, nil
}

func statfs(dir string) (free, size float64, err error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return 0, 0, err
	}
	return freeBytes(&disk), float64(disk.Blocks) * float64(disk.Bsize), nil
}

// freeBytes leaves out the reserved blocks even for user 0, who cannot use them in a rootless container.
func freeBytes(disk *unix.Statfs_t) float64 {
	if disk.Blocks == 0 {
		return math.Inf(1)
	}
	return float64(disk.Bavail) * float64(disk.Bsize)
}
