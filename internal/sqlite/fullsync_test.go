package sqlite

import (
	"path/filepath"
	"testing"
)

// Every connection to a file is opened with dsn: the writer, the checkpointer, and those of upgrades, backups and restores.
func TestConnectionsFlushTheDriveCache(t *testing.T) {
	t.Parallel()
	configureDriver()
	path := filepath.Join(t.TempDir(), "test.db")
	for _, mode := range []string{"rwc", "rw", "ro"} {
		db := openPool(dsn(path, mode, durableParams), 1)
		for _, pragma := range []string{"fullfsync", "checkpoint_fullfsync"} {
			var on bool
			if err := db.QueryRowContext(t.Context(), "PRAGMA "+pragma).Scan(&on); err != nil || !on {
				t.Errorf("mode %s: %s is %t, error %v", mode, pragma, on, err)
			}
		}
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	}
}
