package sqlite

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// filterAdjtimex gives the calling thread and its children a system call filter, as a systemd unit would.
func filterAdjtimex(action uint32) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_ADJTIMEX, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: action},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return errno
	}
	return nil
}

func TestClockStatusUnderASystemCallFilter(t *testing.T) {
	t.Parallel()
	if action, err := strconv.ParseUint(os.Getenv("TEST_FILTER_ACTION"), 10, 32); err == nil {
		if err := filterAdjtimex(uint32(action)); err != nil {
			t.Skip("no filter:", err) // a kernel without seccomp, or an emulator; nothing can forbid the query there
		}
		t.Log("known:", clockStatus() != ClockUnknown)
		return
	}

	for action, known := range map[uint32]bool{
		unix.SECCOMP_RET_KILL_PROCESS:               false,
		unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM): false,
		unix.SECCOMP_RET_ALLOW:                      clockStatus() != ClockUnknown,
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "INVOCATION_ID=1", fmt.Sprint("TEST_FILTER_ACTION=", action))
		out, err := cmd.CombinedOutput()
		if strings.Contains(string(out), "no filter:") {
			t.Skipf("%s", out)
		}
		if err != nil || !strings.Contains(string(out), fmt.Sprint("known: ", known)) {
			t.Errorf("action %#x: %v\n%s", action, err, out)
		}
	}
}
