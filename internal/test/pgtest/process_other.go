//go:build !linux

package pgtest

import "syscall"

// quitWithParent does nothing, because only Linux has a parent-death signal.
func quitWithParent(*syscall.SysProcAttr) {}
