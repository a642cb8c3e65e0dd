package node

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/sqlite"
)

// A node and a fold warn once at start-up about a file system that is unsafe for a database.
func TestUnsafeFileSystemLogsAWarning(t *testing.T) {
	real := diskOf
	t.Cleanup(func() { diskOf = real })
	for _, kind := range []string{"", "NFS"} {
		diskOf = func(string) (sqlite.Disk, error) { return sqlite.Disk{FileSystem: kind, Risk: kind}, nil }
		var logged bytes.Buffer
		log, dir := slog.New(slog.NewTextHandler(&logged, nil)), t.TempDir()
		o := echoOptions(t)
		o.Logger = log
		open(t, newPath(t), o)
		f, err := openFold(t.Context(), filepath.Join(dir, "f.db"), "", log, prometheus.NewRegistry(), nil)
		must(t, err)
		defer f.close()
		want := 0
		if kind != "" {
			want = 2
		}
		if got := strings.Count(logged.String(), "level=WARN"); got != want || strings.Count(logged.String(), "file_system=NFS") != want {
			t.Errorf("on %q: %d warnings: %s", kind, got, &logged)
		}
	}
}
