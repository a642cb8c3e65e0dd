package node

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/sqlite"
)

// The watchdog must notice a hung database writer, and must ignore an idle node and an agent that hangs.
func TestProgressChecksFailOnlyWhenTheNodeHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hang := agent.Func(func(ctx context.Context, _ agent.Step) (agent.Effects, error) {
			<-ctx.Done()
			return agent.Effects{}, ctx.Err()
		})
		n, err := Open(t.Context(), filepath.Join(t.TempDir(), "n.db"),
			Options{Name: "n", Agents: map[string]agent.Agent{"hang": hang}, Logger: slog.New(slog.DiscardHandler)})
		must(t, err)
		var running sync.WaitGroup
		defer running.Wait()
		defer n.Close()
		failuresAfter := func(d time.Duration) (text string) {
			<-time.After(d)
			synctest.Wait()
			for _, check := range n.progressChecks() {
				if err := check(); err != nil {
					text += err.Error() + "; "
				}
			}
			return text
		}
		if got := failuresAfter(0); got != "the scheduler has not started yet; the call runner has not started yet; " {
			t.Errorf("before Run: %s", got)
		}
		running.Go(func() { _ = n.Run(t.Context()) })
		if got := failuresAfter(90 * time.Second); got != "" {
			t.Errorf("idle: %s", got)
		}
		if _, err := n.Send(t.Context(), Input{Agent: "hang", Run: "r"}); err != nil {
			t.Fatal(err)
		}
		if got := failuresAfter(90 * time.Second); got != "" {
			t.Errorf("with an agent that hangs: %s", got)
		}
		release := make(chan struct{})
		running.Go(func() {
			_ = n.Store().Write(t.Context(), func(context.Context, *sqlite.Tx) error { <-release; return nil })
		})
		if got := failuresAfter(90 * time.Second); !strings.Contains(got, "a commit to n.db has been in flight for 1m30s") {
			t.Errorf("with a commit that hangs: %q", got)
		}
		close(release)
		if got := failuresAfter(15 * time.Second); got != "" {
			t.Errorf("after that commit: %s", got)
		}
	})
}
