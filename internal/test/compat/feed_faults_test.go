//go:build faults

package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// The feed retracts what a restore has undone, and nothing else: not the runs in the backup, and not a run that was removed.
func TestFeedFollowsARestoredNode(t *testing.T) {
	t.Parallel()
	for name, version := range map[string]func(testing.TB, string) binary{"current": current, "released": lastRelease} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, broker := version(t, t.TempDir()), startBroker(t)
			reader, serve := current(t, node.dir), "serve --node n1 --agent a=exec:agent.sh --broker "+broker
			reader.start("fold --broker " + broker)
			running := node.start(serve)
			node.emit("kept", "before")
			node.run(`send a removed --wait --data {"next":"done"}`)
			node.awaitFolded()
			node.run("runs rm removed")
			node.run("backup backup.db")
			node.emit("kept", "after")
			node.emit("discarded", "after")
			node.awaitFolded()
			running.stop()
			node.run("restore backup.db")
			node.start(serve)

			db := reader.open(foldDB)
			defer db.Close()
			want := []string{"kept 1", "kept 2", "kept 3", "kept 4", "removed 1", "removed 2"} // 3 and 4 are on the restore's branch
			testkit.Eventually(t, "the view to have the restored history", func() bool {
				return slices.Equal(db.Column("SELECT run || ' ' || lsn FROM events ORDER BY 1"), want)
			})
			f, err := fold.Open(t.Context(), filepath.Join(reader.dir, foldDB), fold.Options{Store: sqlite.Options{ReadOnly: true}})
			must(t, err)
			defer f.Close()
			changes, err := f.Changes(t.Context(), "", 100)
			must(t, err)
			var retracted []string
			for _, c := range changes {
				if c.Op == fold.Retract {
					retracted = append(retracted, fmt.Sprintf("%s %d-%d", c.Run, c.LSN, c.ToLSN))
				}
			}
			if slices.Sort(retracted); !slices.Equal(retracted, []string{"discarded 1-2", "kept 3-3"}) {
				t.Errorf("the feed retracts %q", retracted)
			}
		})
	}
}
