package ops

import (
	"fmt"

	"postrider/executor/query"
	"postrider/internal/host/subprocess"
	"postrider/internal/sqlite"
)

// ToolDir returns the directory of the tools of the node with the database db.
func ToolDir(db string) string { return sqlite.SidePath(db, ".tools") }

// SurvivorWarning returns a warning if processes of an earlier attempt still work on a call that waits, and otherwise "".
func SurvivorWarning(store *sqlite.Store, c *query.CallInfo) string {
	if c.Status != query.CallUncertain && c.Status != query.CallPending {
		return ""
	}

	group, _ := subprocess.ReadRunningGroup(ToolDir(store.Path()), c.ID) // the user may not be allowed to read it
	if group != nil && group.Function && group.HasLiveServer() {
		return fmt.Sprintf("the function is still running in process %d, and may yet perform the action; "+
			"wait until it has returned, and then check the call's effect", group.ID)
	}
	if group == nil || group.HasLiveServer() {
		return ""
	}
	return fmt.Sprintf("process group %d is still running, and may yet perform the action; "+
		"wait for it, or end it with kill -- -%[1]d, and then check the call's effect", group.ID)
}
