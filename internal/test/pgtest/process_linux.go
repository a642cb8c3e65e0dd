package pgtest

import "syscall"

// quitWithParent makes the server shut down if the test binary dies without cleaning up.
func quitWithParent(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGQUIT }
