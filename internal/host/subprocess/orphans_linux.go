package subprocess

import (
	"os"
	"os/exec"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// children tells the processes of Start, whose exit statuses their supervisors need, from orphans.
var children = struct {
	starting sync.RWMutex  // read-locked from a fork until the child is in byPID, because it may exit at once
	byPID    sync.Map      // the values are of type *os.Process
	waited   chan struct{} // signalled when a child has been waited for
}{waited: make(chan struct{}, 1)}

func startChild(cmd *exec.Cmd) error {
	children.starting.RLock()
	defer children.starting.RUnlock()

	err := cmd.Start()
	if err == nil {
		children.byPID.Store(cmd.Process.Pid, cmd.Process)
	}
	return err
}

func waitForChild(child *os.Process) (*os.ProcessState, error) {
	pid := child.Pid
	state, err := child.Wait()
	children.byPID.CompareAndDelete(pid, child) // a new child may have the ID by now

	select {
	case children.waited <- struct{}{}:
	default:
	}
	return state, err
}

// ReapOrphans waits for the exited children that Start has not started, until stop is called. PID 1 inherits every
// process whose parent has exited, and each would remain as a zombie. The program must start no child in another way.
// exited must receive SIGCHLD.
func ReapOrphans(exited <-chan os.Signal) (stop func()) {
	stopped := make(chan struct{})
	var reaper sync.WaitGroup
	reaper.Go(func() {
		for {
			for reapOrphan() {
			}
			select {
			case <-exited:
			case <-children.waited:
			case <-stopped:
				return
			}
		}
	})
	return func() { close(stopped); reaper.Wait() }
}

// reapOrphan reaps the first exited child if it is an orphan. Another child hides the orphans behind it, but only until
// waitForChild has returned.
func reapOrphan() bool {
	var info unix.Siginfo
	if unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != nil {
		return false // there are no children
	}

	pid := int((*childInfo)(unsafe.Pointer(&info)).pid)
	if pid == 0 || isSupervised(pid) {
		return false
	}

	children.starting.Lock()
	defer children.starting.Unlock()
	if !isSupervised(pid) {
		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // fails if the child was supervised until a moment ago
	}
	return true
}

func isSupervised(pid int) bool {
	_, ok := children.byPID.Load(pid)
	return ok
}

// childInfo is the start of a siginfo_t for SIGCHLD, whose fields unix.Siginfo does not name.
type childInfo struct {
	_   [3]int32
	_   [0]uintptr // aligns the union
	pid int32
}
