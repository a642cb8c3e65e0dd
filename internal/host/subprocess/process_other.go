//go:build !linux

package subprocess

import (
	"os"
	"os/exec"
	"syscall"
)

// ProcAttr puts a child into its own process group. Only Linux has a parent-death signal, so here EOF on stdin is the
// agent's only sign that the node was killed.
func ProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

func dieWithParent() {}

// ReapOrphans does nothing, because only Linux runs a node as PID 1.
func ReapOrphans(<-chan os.Signal) (stop func()) { return func() {} }

func startChild(cmd *exec.Cmd) error { return cmd.Start() }

func waitForChild(child *os.Process) (*os.ProcessState, error) { return child.Wait() }

func setPipeSize(uintptr, int) {}
