package subprocess

import "syscall"

// ProcAttr puts a child into its own process group and makes the kernel kill it when the node dies. Otherwise an agent
// that ignores EOF on stdin would keep running. The child must be started from a thread that outlives it, which Start
// ensures. The signal reaches only the child (sh, or the program that sh execs); its descendants only see EOF on stdin.
func ProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
