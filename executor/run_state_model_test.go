package executor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
	"postrider/internal/test/testsize"
)

// runInvariants hold for every run r between transactions.
var runInvariants = []string{
	"(wake_us IS NOT NULL) = (status IN ('ready', 'waiting'))",
	"status NOT IN ('done', 'failed') OR COALESCE(hold, cancel_input, claim_step) IS NULL",
	"status <> 'paused' OR last_error IS NOT NULL",
	"status <> 'idle' OR last_error IS NULL AND NOT EXISTS (SELECT 1 FROM pending)",
	"hold IS NULL OR status = 'paused' OR cancel_input IS NOT NULL",
	"last_error IS NOT NULL OR attempts = 0 AND error_detail IS NULL",
	"attempts = 0 OR claim_step IS NOT NULL",
	"claim_input IS NULL OR claim_input IN (SELECT id FROM pending)",
	"COALESCE(cancel_input, 0) = (SELECT total(id) FROM pending WHERE source = 'cancel')",
}

// After any mix of steps, failures, operator actions, crashes and restores, a run's columns agree with each other, and no
// step is told of another input's error.
func TestRunStateStaysConsistent(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testsize.Full(1, 10)) {
		random := rand.New(rand.NewPCG(seed, 0))
		n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			if strings.Contains(s.LastError, "agent says") && !strings.HasSuffix(s.LastError, s.Input.ID) {
				t.Errorf("seed %d: input %s follows the error %q", seed, s.Input.ID, s.LastError)
			}

			codes := []agent.Code{agent.Retryable, agent.Retryable, agent.Busy, agent.Terminal, agent.Pause}
			if i := random.IntN(8); i < len(codes) {
				return agent.Effects{}, &agent.Error{Code: codes[i], Message: s.Input.ID, Detail: "trace"}
			}
			return agent.Effects{Cancellable: true, Next: []agent.Next{"", "", "", agent.Done}[random.IntN(4)]}, nil
		}), hourlyRetries)
		n.Send("a", "r", "", "{}")

		events := runEvents(t.Context(), n, random)
		for i := range 300 {
			event := random.IntN(len(events))
			if err := events[event](); err != nil && !errors.Is(err, ErrConflict) && !errors.Is(err, ErrNotFound) {
				t.Fatalf("seed %d, round %d, event %d: %v", seed, i, event, err)
			}

			n.checkRunCounts(t)
			for _, invariant := range runInvariants {
				const pending = "WITH pending AS (SELECT * FROM inbox WHERE consumed_branch IS NULL AND ended_us IS NULL)"
				if n.Value(fmt.Sprintf("%s SELECT %s FROM run r", pending, invariant)) != "1" {
					t.Fatalf("seed %d, round %d: event %d breaks %s", seed, i, event, invariant)
				}
			}
		}
	}
}

// runEvents returns what can happen to run r. Frequent events are listed more than once.
func runEvents(ctx context.Context, n *node, random *rand.Rand) []func() error {
	errOf := func(_ any, err error) error { return err }
	recentInput := func() admin.Selection {
		var last int64
		_, _ = fmt.Sscan(n.Value("SELECT max(id) FROM inbox"), &last)
		return admin.Selection{Tenant: "d", Rows: []int64{max(1, last-random.Int64N(3))}}
	}

	var inFlight *claim
	work := func() error {
		if c := inFlight; c != nil {
			inFlight = nil
			n.takeSteps(ctx, c.run, &worker{pool: newPool(nil, 1, 1)}, c, nil)
		} else {
			inFlight = n.claimRetry()
		}
		return nil
	}
	send := func() error { return errOf(n.TrySend("a", "r", "", "{}")) }
	resume := func() error { return errOf(admin.Resume(ctx, n.store, "d", "r", "")) }
	reopen := func() error { return errOf(admin.Reopen(ctx, n.store, "d", "r", "")) }

	return []func() error{
		work, work, work, work, work, work, work, work, send, send, send, resume, resume, reopen, reopen,
		func() error { return errOf(admin.Pause(ctx, n.store, "d", "r", "")) },
		func() error { return errOf(admin.Cancel(ctx, n.store, "d", "r", "")) },
		func() error { return errOf(admin.ForceCancel(ctx, n.store, "d", "r", "")) },
		func() error { return errOf(admin.Drop(ctx, n.store, recentInput(), "")) },
		func() error { return errOf(admin.DropPending(ctx, n.store, "d", "r", "")) },
		func() error { return errOf(admin.Requeue(ctx, n.store, recentInput(), "")) },
		func() error {
			return errOf(admin.Rewind(ctx, n.store, "d", "r", random.Int64N(n.Show("r").Step+1), ""))
		},
		func() error {
			n.Exec("UPDATE inbox SET expires_us = 1 WHERE id = (SELECT claim_input FROM run)")
			return nil
		},
		func() error { return n.recoverClaims(ctx) },
		func() error {
			return n.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
				return RenewRestored(ctx, tx, &sqlite.Restored{Epoch: 1, BackupEpoch: 1})
			})
		},
	}
}
