//go:build faults && linux

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"postrider/internal/test/testkit"
)

const (
	ext4Shutdown   = 0x8004587d // EXT4_IOC_SHUTDOWN
	ext4NoLogFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH: write neither the data nor the journal
)

// loopDisk is an ext4 image on a loop device. It is mounted in a private namespace, which only the goroutine that
// created it and the processes that this goroutine starts can see. If the test process dies, the kernel releases the
// mount with the namespace, and then the device.
type loopDisk struct {
	t          *testing.T
	image, dir string
	device     *os.File // nil while detached
	mounted    bool
}

// newLoopDisk skips the test if the machine permits no mount namespaces or loop devices.
func newLoopDisk(t *testing.T) *loopDisk {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so that no other goroutine runs in the namespace
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skipf("cannot create a mount namespace: %v", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Skipf("cannot make the mount namespace private: %v", err)
	}

	d := &loopDisk{t: t, image: filepath.Join(t.TempDir(), "ext4.img"), dir: t.TempDir()}
	mkfs := tool(t, "apt-get install e2fsprogs", "mkfs.ext4", "/usr/sbin/mkfs.ext4")
	output(t, mkfs, "-q", "-b", "4096", d.image, "1G") // a sparse file
	t.Cleanup(d.release)

	err := d.mount()
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ENODEV) {
		t.Skipf("cannot mount an ext4 image on a loop device: %v", err)
	}
	d.must(err)
	return d
}

func (d *loopDisk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *loopDisk) mount() (err error) {
	testkit.Eventually(d.t, "a free loop device", func() bool {
		d.device, err = attachLoop(d.image)
		return !errors.Is(err, unix.EBUSY) // another process took the device first
	})
	if err != nil {
		return err
	}

	if err := unix.Mount(d.device.Name(), d.dir, "ext4", 0, ""); err != nil {
		return fmt.Errorf("mount %s: %w", d.device.Name(), err)
	}
	d.mounted = true
	return nil
}

// attachLoop attaches a file to a free loop device, which detaches itself once it is closed and unmounted.
func attachLoop(path string) (*os.File, error) {
	image, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer image.Close()

	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()

	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, fmt.Errorf("find a free loop device: %w", err)
	}
	device, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}

	config := unix.LoopConfig{Fd: uint32(image.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	if err := unix.IoctlLoopConfigure(int(device.Fd()), &config); err != nil {
		return nil, errors.Join(fmt.Errorf("attach %s: %w", device.Name(), err), device.Close())
	}
	return device, nil
}

// release unmounts and detaches the image, which discards everything that the kernel has cached of it.
func (d *loopDisk) release() {
	if d.device == nil {
		return
	}
	defer d.device.Close()
	d.device = nil

	if d.mounted {
		var err error
		testkit.Eventually(d.t, "the image is no longer in use", func() bool {
			err = unix.Unmount(d.dir, 0)
			return !errors.Is(err, unix.EBUSY)
		})
		d.must(err)
		d.mounted = false
	}
}

// checkOwns returns an error unless f is on the loop device, and that device is backed by the image.
func (d *loopDisk) checkOwns(f *os.File) error {
	var file, device, image unix.Stat_t
	backing, err := unix.IoctlLoopGetStatus64(int(d.device.Fd()))
	err = errors.Join(err,
		unix.Fstat(int(f.Fd()), &file), unix.Fstat(int(d.device.Fd()), &device), unix.Stat(d.image, &image))

	switch {
	case err != nil:
		return err
	case file.Dev != device.Rdev:
		return fmt.Errorf("%s is not on %s", f.Name(), d.device.Name())
	case backing.Device != image.Dev || backing.Inode != image.Ino:
		return fmt.Errorf("%s is not backed by %s", d.device.Name(), d.image)
	}
	return nil
}

// shutDown stops the file system without writing anything that is not yet on the device.
func (d *loopDisk) shutDown() {
	d.t.Helper()
	root, err := os.Open(d.dir)
	d.must(err)
	defer root.Close()

	d.must(d.checkOwns(root)) // on any other descriptor, the ioctl would shut down one of the machine's file systems
	d.must(unix.IoctlSetPointerInt(int(root.Fd()), ext4Shutdown, ext4NoLogFlush))
}

// cutPower ends the processes, discards all unsynced writes and mounts the disk again. The processes are stopped first,
// so that they cannot react to the failing disk.
func (d *loopDisk) cutPower(processes ...*process) {
	for _, p := range processes {
		defer p.stop(syscall.SIGKILL) // also if the test fails
		d.must(p.Process.Signal(syscall.SIGSTOP))
	}
	for _, p := range processes {
		testkit.Eventually(d.t, "the process has stopped", func() bool {
			var info unix.Siginfo
			d.must(unix.Waitid(unix.P_PID, p.Process.Pid, &info, unix.WSTOPPED|unix.WNOHANG, nil))
			return info.Signo != 0
		})
	}

	control, err := os.CreateTemp(d.dir, "control")
	d.must(err)
	_, err = control.WriteString("not synced")
	d.must(control.Close())
	d.must(err)

	d.shutDown()
	for _, p := range processes {
		p.stop(syscall.SIGKILL)
	}
	d.release()
	d.must(d.mount())

	if data, _ := os.ReadFile(control.Name()); string(data) == "not synced" {
		d.t.Fatal("inconclusive: a file that was not synced survived the power cut")
	}
}

// This test calls only the check, and never the ioctl.
func TestLoopDiskRecognizesOtherFileSystems(t *testing.T) {
	t.Parallel()
	d := newLoopDisk(t)
	for dir, want := range map[string]bool{d.dir: true, t.TempDir(): false} {
		f, err := os.Open(dir)
		d.must(err)
		if err := d.checkOwns(f); (err == nil) != want {
			t.Errorf("%s: got %v, want on the image: %t", dir, err, want)
		}
		d.must(f.Close())
	}
}
