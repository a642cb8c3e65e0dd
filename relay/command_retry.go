package relay

import (
	"context"
	"time"

	"postrider/outbox"
)

// A PUBACK does not prove that a command has arrived; only a receipt from the receiving node does. Until then the
// command is retried with backoff, and the receiver deduplicates it by LSN.
//
//	sending node                                                receiving node
//	outbox ─▶ command ─▶ PUBACK ─▶ unreceipted ──(retry)──────▶ inbox, one commit
//	                                   retired ◀── receipt ◀─── outcome

// commandRetryInterval is the minimum time between searches for commands without a receipt.
const commandRetryInterval = time.Second

// commandRetryBatch is how many commands are looked up at once.
const commandRetryBatch = 64

// isolationPeriod is how long commands are retried one at a time. It exceeds the longest retry delay of a command.
const isolationPeriod = 2 * time.Hour

// retryCommandsLoop retries commands without a receipt until ctx ends.
func (s *session) retryCommandsLoop(ctx context.Context) error {
	poller := s.r.box.Poller(commandRetryInterval)
	for delay := time.Duration(0); poller.Wait(ctx, nil, max(delay, commandRetryInterval)); {
		delay = s.r.resendPause.remaining()
		if delay > 0 {
			continue
		}

		err := recovering(func() (err error) {
			if delay, err = s.r.box.UntilUnreceipted(ctx); err != nil || delay > 0 {
				return err
			}
			return s.retryDueCommands(ctx)
		})()
		if err != nil && ctx.Err() == nil && s.r.throttle.Allow("repeat") {
			s.r.log.Warn("resending unreceipted commands failed; will retry", "err", err)
		}
	}
	return nil
}

// retryDueCommands reads and sends one burst at a time, because on a slow link later commands may expire meanwhile.
func (s *session) retryDueCommands(ctx context.Context) error {
	for limit := commandRetryBatch; ; {
		// Without isolation, a poison command would make the rest of its burst fail every time.
		if s.r.isolateCommands.remaining() > 0 {
			limit = 1
		}
		due, _, err := s.r.dueCommands(ctx, limit)
		if err != nil || len(due) == 0 {
			return err
		}

		if limit == commandRetryBatch { // yield once per full batch, not before each of many small bursts
			s.yield(ctx)
		}
		if err := s.retryBurst(ctx, len(due)); err != nil {
			return err
		}
		limit = min(2*len(due), commandRetryBatch)
	}
}

// retryBurst waits for the link, and only then reads the commands to send. A receipt may have arrived during the wait,
// and a new database under the receiver's name would execute that command again.
func (s *session) retryBurst(ctx context.Context, limit int) error {
	s.outOfBand.Lock()
	defer s.outOfBand.Unlock()

	due, messages, err := s.r.dueCommands(ctx, limit)
	if err != nil || len(due) == 0 {
		return err
	}

	// Record the attempt first. Otherwise a full disk would cause all commands to be resent on every poll.
	if err := s.r.box.SentAgain(ctx, s.fence, due); err != nil {
		return err
	}

	err = s.sendBurstLocked(ctx, messages)
	if err != nil && s.conn.Err() != nil {
		s.r.lostDuringResend.Store(true)
	}
	if possiblyRejected(err) {
		s.r.isolateCommands.start(isolationPeriod)
	}
	return err
}

// dueCommands returns as many due commands as fit into one burst, up to limit, and their messages. It may wait for the
// result of an access probe.
func (r *Relay) dueCommands(ctx context.Context, limit int) (due []outbox.Unreceipted, messages []message, err error) {
	if due, err = r.box.Unreceipted(ctx, limit); err != nil {
		return nil, nil, err
	}

	for i := range due {
		before := len(messages)
		if u := &due[i]; !u.Over {
			messages = append(messages, r.commandMessages(ctx, &u.Record, u.Sends, u.AppendCloudEvent(nil))...)
		}
		if before > 0 && burstLen(messages) < len(messages) {
			return due[:i], messages[:before], nil
		}
	}
	return due, messages, nil
}
