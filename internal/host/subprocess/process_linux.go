package subprocess

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// ProcAttr puts a child into its own process group and makes the kernel kill it when the node dies. Otherwise an agent
// that ignores EOF on stdin would keep running. The child must be started from a thread that outlives it, which Start
// ensures. The signal reaches only the child (sh, or the program that sh execs); its descendants only see EOF on stdin.
func ProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// dieWithParent gives the calling thread the parent-death signal of ProcAttr. Only a process's first thread has it, and a
// program keeps that of the thread that has executed it.
func dieWithParent() { _ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0, 0, 0) }

// setPipeSize has no effect if the user's quota for pipes is used up.
func setPipeSize(fd uintptr, size int) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, size) }
