//go:build !linux

package subprocess

import "syscall"

// ProcAttr puts a child into its own process group. Only Linux has a parent-death signal, so here EOF on stdin is the
// agent's only sign that the node was killed.
func ProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
