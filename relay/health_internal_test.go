package relay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// Health reflects the progress of sessions, from start-up through a broker outage to recovery.
func TestHealthTracksSessionProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := New(outbox.New(nil, "n1"), record.Topics{}, func(context.Context) (Conn, error) { return nil, errors.New("unused") }, Options{})
		wantTrouble := func(when, want string) {
			t.Helper()
			trouble, err := r.Health()
			if err != nil || !strings.HasPrefix(trouble, want) || (want == "") != (trouble == "") {
				t.Errorf("%s: Health = %q, %v; want prefix %q and no error", when, trouble, err, want)
			}
		}
		wantError := func(when, want string) {
			t.Helper()
			if _, err := r.Health(); err == nil || err.Error() != want {
				t.Errorf("%s: got error %v, want %q", when, err, want)
			}
		}
		unacked := []int64{1}
		wantError("before Run", "the relay has not started yet")
		r.health.supervisor.Beat()
		wantTrouble("the first session begins", "not connected yet")
		s := &session{}
		r.health.connected(s)
		wantTrouble("connected", "")
		s.inFlightBytes.Store(100)
		wantTrouble("records in flight, no earlier failure", "")

		r.health.ended(sessionResult{err: errors.New("closed\nstack"), unackedBranches: unacked}, false, 10*time.Second)
		wantTrouble("session ended", "nothing shipped since 2000-01-01T00:00:00Z: closed; next retry at 2000-01-01T00:00:10Z")
		<-time.After(20 * time.Second)
		r.health.ended(sessionResult{err: errors.New("refused")}, false, 10*time.Second)
		wantTrouble("second session ended", "nothing shipped since 2000-01-01T00:00:00Z: refused; next retry at 2000-01-01T00:00:30Z")

		s = &session{}
		r.health.connected(s)
		wantTrouble("connected again, nothing to ship", "")
		s.inFlightBytes.Store(100)
		wantTrouble("waiting for a PUBACK", "nothing shipped since 2000-01-01T00:00:00Z: refused; reconnected, no PUBACK received yet")
		s.acked.Store(true)
		wantTrouble("PUBACK received", "")
		r.health.ended(sessionResult{err: errors.New("closed"), connected: true, progress: true, unackedBranches: unacked}, false, time.Second)
		wantTrouble("ended after progress", "nothing shipped since 2000-01-01T00:00:20Z: closed; next retry at 2000-01-01T00:00:21Z")

		r.health.connected(&session{})
		<-time.After(5 * time.Second)
		r.health.ended(sessionResult{err: errors.New("closed"), connected: true, unackedBranches: unacked}, false, time.Second)
		wantTrouble("ended with records in flight, and no PUBACK", "nothing shipped since 2000-01-01T00:00:20Z: closed")
		r.health.ended(sessionResult{err: errors.New("closed"), connected: true}, false, time.Second)
		wantTrouble("ended with nothing to ship", "nothing shipped since 2000-01-01T00:00:25Z: closed")
		r.health.ended(sessionResult{err: errors.New("disk is full")}, true, time.Second)
		wantError("local failure", "nothing shipped since 2000-01-01T00:00:25Z: disk is full")
		if err := r.CheckProgress(); err != nil {
			t.Errorf("a local failure counts as a stall: %v", err)
		}
		r.health.connected(&session{})
		wantTrouble("reconnected after the local failure", "")
		r.health.ended(sessionResult{err: errors.New("closed")}, false, time.Second)

		<-time.After(retry.StallTimeout - 25*time.Second)
		wantTrouble("at the stall timeout", "nothing shipped")
		<-time.After(time.Second)
		wantError("past the stall timeout", "the relay has been stalled for 1m1s")
		if r.CheckProgress() == nil {
			t.Error("CheckProgress does not notice the stall")
		}
		r.health.supervisor.Beat()
		wantTrouble("after a new heartbeat", "nothing shipped")
	})
}

// Failures caused by the broker or another relay have their own reasons, so that they are not reported as local faults.
func TestRestartReasons(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want string
	}{
		{&mqtt.RefusedError{Code: 5}, "refused"}, {mqtt.ErrUnreachable, "unreachable"}, {mqtt.ErrTimeout, "timeout"},
		{mqtt.ErrPeerClosed, "closed"}, {mqtt.ErrProtocol, "protocol"}, {outbox.ErrLocked, "locked"}, {outbox.ErrFenced, "fenced"},
		{&retry.PanicError{}, "panic"}, {errors.New("disk is full"), "other"},
	} {
		if got := restartReason(fmt.Errorf("session: %w", c.err)); got != c.want {
			t.Errorf("restartReason(%v) = %s, want %s", c.err, got, c.want)
		}
	}
}

// A series of short sessions is still reported during the next session, until a session lasts. A session that ends during
// a trial does not count, because the record may be the cause.
func TestHealthReportsRepeatedShortSessions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := New(outbox.New(nil, "n1"), record.Topics{}, nil, Options{})
		r.health.supervisor.Beat()
		for i, onTrial := range []bool{false, false, true, false, false, false} {
			r.health.countShortSession(sessionResult{err: mqtt.ErrPeerClosed, connected: true}, onTrial)
			r.health.connected(&session{connectedAt: time.Now()})
			if trouble, err := r.Health(); err != nil || (trouble == flappingMessage) != (i == 5) {
				t.Errorf("after session %d: Health = %q, %v", i, trouble, err)
			}
		}
		<-time.After(stableSessionAge + time.Second)
		if trouble, err := r.Health(); err != nil || trouble != "" {
			t.Errorf("stable session: Health = %q, %v; want healthy", trouble, err)
		}
	})
}
