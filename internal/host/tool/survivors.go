package tool

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/host/subprocess"
)

const sweepInterval = time.Minute

// groupFiles keeps a retry from overlapping the processes of an earlier attempt, which survive if the node is killed.
// Each call has a record of its process group, written before the group gets the call: a file, or for the function of an
// app, a slot in a shared file. Nothing is synced, because no process survives a power cut. Without a directory, nothing
// is recorded.
//
// Survivors are left alone until a retry, because they may be about to finish their work, and nothing else would.
type groupFiles struct {
	dir          string
	serverMarker string // the entry in the environment of this node's MCP servers that identifies their processes

	mu        sync.Mutex // keeps sweep from removing a file that is being written
	sweptAt   time.Time
	functions functionTable

	ownsFunctions atomic.Bool // the table has no record of an earlier node
}

func newGroupFiles(dir string) *groupFiles {
	return &groupFiles{dir: dir, serverMarker: "POSTRIDER_MCP_INSTANCE=" + rand.Text()}
}

func (g *groupFiles) path(key string) string { return subprocess.GroupPath(g.dir, key) }

// record stores the group that is about to get a call. ctx is that of the attempt.
func (g *groupFiles) record(ctx context.Context, key string, group subprocess.Group) error {
	return g.recordWith(ctx, key, subprocess.GroupFile{Group: group, Server: group.Marker == g.serverMarker}, g.writeFile)
}

// recordWith adds the attempt's deadline to content, and calls write with mu held.
func (g *groupFiles) recordWith(
	ctx context.Context, key string, content subprocess.GroupFile, write func(string, subprocess.GroupFile) error,
) error {
	if g.dir == "" {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.sweep()

	content.Deadline, _ = ctx.Deadline()
	if err := write(key, content); err != nil {
		return outage(fmt.Errorf("record the call's process group: %w", err))
	}
	return nil
}

func (g *groupFiles) writeFile(key string, content subprocess.GroupFile) error {
	f, err := g.create(g.path(key))
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(content), f.Close())
}

// create replaces any earlier file at path.
func (g *groupFiles) create(path string) (*os.File, error) {
	return createIn(g.dir, func() (*os.File, error) {
		_ = os.Remove(path) // if this fails, so does the creation
		return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	})
}

// forget removes the file of a call on which no process works any more.
func (g *groupFiles) forget(key string) {
	if g.dir != "" {
		_ = os.Remove(g.path(key)) // otherwise a later sweep does
	}
}

// sweep removes the records of the groups that have ended, at most once per sweepInterval. The caller holds mu.
func (g *groupFiles) sweep() {
	if time.Since(g.sweptAt) < sweepInterval {
		return
	}
	g.sweptAt = time.Now()

	for i, slot := range g.functions.slots {
		if slot.key != "" && !slot.group.Running() {
			g.functions.free(i)
		}
	}

	entries, _ := os.ReadDir(g.dir) // record reports a directory that cannot be used
	for _, entry := range entries {
		if key, ok := strings.CutSuffix(entry.Name(), subprocess.GroupSuffix); ok {
			if earlier, err := g.surviving(key); earlier == nil && err == nil {
				g.forget(key)
			}
		}
	}
}

// surviving returns the recorded group of a call, or nil if it has ended or there is none. It ignores the functions
// of this node, which their AppProcess tracks.
func (g *groupFiles) surviving(key string) (*subprocess.GroupFile, error) {
	if g.dir == "" {
		return nil, nil
	}
	if g.ownsFunctions.Load() {
		return subprocess.ReadGroupFile(g.dir, key)
	}
	return subprocess.ReadRunningGroup(g.dir, key)
}

// SurvivingGroup returns the ID of a process group that may still work on a call, or 0. The MCP servers of this node do
// not count, because they serve other calls too, and each ends with its group before its successor starts.
func (g *groupFiles) SurvivingGroup(key string) (int, error) {
	earlier, err := g.surviving(key)
	if earlier == nil || earlier.Marker == g.serverMarker {
		return 0, err
	}
	return earlier.ID, nil
}

// StopSurvivors ends the group that SurvivingGroup has found. With mayFinish, it refuses until the deadline of the
// group's attempt.
func (g *groupFiles) StopSurvivors(ctx context.Context, key string, mayFinish bool) error {
	earlier, err := g.surviving(key)
	if earlier == nil {
		return err
	}

	if mayFinish && time.Now().Before(earlier.Deadline) {
		return errors.New("it may finish within --tool-timeout")
	}
	return earlier.Stop(ctx, killGrace)
}
