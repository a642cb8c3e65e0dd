package executor

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// A timer that a kept step set and an abandoned step consumed fires again. A timer that an abandoned step set never fires.
func TestTimersAcrossARewind(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		d := &stepTimes{start: time.Now()}
		n := newNodeOn(t, newFakeMachine(today), dir, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			d.record(s.Input.Type)
			return scripted(ctx, s)
		}), Options{Poll: time.Minute})
		n.Send("a", "r", "1", `{"commands": [{"type": "kept", "in": "1h", "data": {"commands": [{"type": "of a timer", "in": "1h"}]}}, {"type": "later", "in": "4h"}]}`)
		stop := n.start(t)
		advance(90 * time.Minute)
		n.Send("a", "r", "2", `{"commands": [{"type": "gone", "in": "1h"}]}`)
		n.Wake()
		advance(10 * time.Minute)
		n.Rewind("r", 1)
		n.Wake()
		advance(10 * time.Hour)
		stop()
		d.want(t, "t 0s", "kept 1h0m0s", "t 1h30m0s", "kept 1h40m0s", "of a timer 2h40m0s", "later 4h0m0s")
	})
}

// A wall-clock timer that a rewind restores follows any change of the clock since it was set.
func TestRewoundTimerFollowsTheClock(t *testing.T) {
	t.Parallel()
	base := time.Now()
	var set time.Duration
	n := withFixture(t, &node{path: filepath.Join(t.TempDir(), "n.db"), clocks: sqlite.Clocks{Wall: func() time.Time { return base.Add(time.Since(base) + set) }}})
	n.open(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "1", `{"commands": [{"type": "t", "at": "`+base.Add(2*time.Hour).UTC().Format(time.RFC3339)+`", "id": "c", "data": {}}]}`)
	n.settle()
	n.Send("a", "r", "2", `{"cancel": ["c"]}`)
	n.settle()
	set = time.Hour
	testkit.Must(t, n.watchClocks(t.Context()))
	n.Rewind("r", 1)
	var due int64
	testkit.Must(t, n.store.Get(t.Context(), "SELECT due_us FROM inbox WHERE command_id = 'c'", nil, &due))
	if in := time.Duration(due-n.store.SteadyUS()) * time.Microsecond; in < 59*time.Minute || in > 61*time.Minute {
		t.Errorf("the timer is due in %s, want 1h", in)
	}
}
