package subprocess

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// GroupSuffix ends the name of a GroupFile.
const GroupSuffix = ".group"

// GroupFile records the process group that works on a call.
type GroupFile struct {
	Group
	Deadline time.Time // of the attempt
	Server   bool      // the group's leader serves other calls too
	Function bool      // that server is an app, and the file exists exactly as long as the call's function is running
}

// GroupPath returns the path of the GroupFile for the call with the key.
func GroupPath(dir, key string) string { return filepath.Join(dir, key+GroupSuffix) }

// ReadRunningGroup returns the recorded group of a call, or nil if it has ended or there is none.
func ReadRunningGroup(dir, key string) (*GroupFile, error) {
	text, err := os.ReadFile(GroupPath(dir, key))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("look for processes of an earlier attempt: %w", err)
	}

	// If the file is incomplete, the group did not get the call.
	var earlier GroupFile
	if json.Unmarshal(text, &earlier) == nil && earlier.Running() {
		return &earlier, nil
	}
	return nil, nil
}

// HasLiveServer reports whether the group belongs to a server that is alive, as those of a running node are.
func (f *GroupFile) HasLiveServer() bool {
	return f.Server && !errors.Is(syscall.Kill(f.ID, 0), syscall.ESRCH)
}
