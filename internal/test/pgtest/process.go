package pgtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"postrider/internal/retry"
	"postrider/internal/test/testkit"
)

// pause waits between two polls. It returns false if ctx ends first.
func pause(ctx context.Context) bool { return retry.Sleep(ctx, 10*time.Millisecond) }

// stop signals the server's main process, which exits after its children.
func (s *Server) stop(signal syscall.Signal) error {
	if s.process == nil {
		return nil
	}
	_ = s.process.Signal(signal) // it may have exited already
	select {
	case <-s.exited:
		s.process = nil
		return nil
	case <-time.After(testkit.Timeout):
		return errors.Join(errors.New("PostgreSQL did not stop"), s.kill())
	}
}

// kill signals each process by its ID, because the server's children are in process groups of their own.
func (s *Server) kill() error {
	if s.process == nil {
		return errors.New("PostgreSQL is not running")
	}
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	// While the main process is stopped, it starts no children and reaps none, so their IDs cannot be reused.
	parent := s.process.Pid
	err := errors.Join(s.process.Signal(syscall.SIGSTOP), awaitState(ctx, parent, "TtZ"))
	all, listErr := os.ReadDir("/proc")
	for _, entry := range all {
		pid, _ := strconv.Atoi(entry.Name())
		if _, ppid := processState(pid); ppid == parent {
			err = errors.Join(err, syscall.Kill(pid, syscall.SIGKILL), awaitState(ctx, pid, "Z"))
		}
	}
	err = errors.Join(err, listErr, s.process.Kill())
	<-s.exited
	s.process, s.killed = nil, true
	return err
}

// processState returns the state letter and the parent of a process. A process that is gone has the state Z.
func processState(pid int) (state string, parent int) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 2 {
		return "Z", 0
	}
	parent, _ = strconv.Atoi(fields[1])
	return fields[0], parent
}

func awaitState(ctx context.Context, pid int, states string) error {
	for {
		state, _ := processState(pid)
		if strings.Contains(states, state) {
			return nil
		}
		if !pause(ctx) {
			return fmt.Errorf("process %d has state %s, not one of %s", pid, state, states)
		}
	}
}
