package relay

import (
	"context"
	"time"
)

// A PUBACK does not prove that a command has arrived; only a receipt from the receiving node does. Until then the command
// is retried with backoff, and the receiver deduplicates it by LSN.
//
//	sending node                                                receiving node
//	outbox ─▶ command ─▶ PUBACK ─▶ unreceipted ──(retry)──────▶ inbox, one commit
//	                                   retired ◀── receipt ◀─── outcome

// commandRetryInterval is how often the outbox is polled for commands without a receipt.
const commandRetryInterval = time.Second

// commandRetryBatch is how many commands are looked up at once.
const commandRetryBatch = 64

// isolationPeriod is how long commands are retried one at a time. It exceeds the longest retry delay of a command.
const isolationPeriod = 2 * time.Hour

// retryCommandsLoop retries commands without a receipt until ctx ends.
func (s *session) retryCommandsLoop(ctx context.Context) error {
	tick := time.NewTicker(commandRetryInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if s.r.resendPause.remaining() > 0 {
			continue
		}
		err := recovering(func() error { return s.retryDueCommands(ctx) })()
		if ctx.Err() != nil && s.conn.Err() == nil {
			return nil
		}
		if err != nil && s.conn.Err() != nil {
			s.r.resendPause.start(stableSessionAge)
		}
		if err != nil && s.r.throttle.Allow("repeat") {
			s.r.log.Warn("resending unreceipted commands failed; will retry", "err", err)
		}
	}
}

// retryDueCommands reads and sends one burst at a time, because on a slow link later commands may expire meanwhile.
func (s *session) retryDueCommands(ctx context.Context) error {
	for limit := commandRetryBatch; ; {
		if s.r.isolateCommands.remaining() > 0 { // otherwise a poison command would make the rest of its burst fail every time
			limit = 1
		}
		list, err := s.r.box.Unreceipted(ctx, limit)
		if err != nil || len(list) == 0 {
			return err
		}
		var messages []message
		for i := range list {
			before := len(messages)
			if u := &list[i]; !u.Over {
				messages = append(messages, s.r.commandMessages(ctx, &u.Record, u.Sends, u.AppendCloudEvent(nil))...)
			}
			if before > 0 && burstLen(messages) < len(messages) {
				list, messages = list[:i], messages[:before]
				break
			}
		}
		if limit == commandRetryBatch { // yield once per full batch, not before each of many small bursts
			s.yield(ctx)
		}
		limit = min(2*len(list), commandRetryBatch)
		// Record the attempt first. Otherwise a full disk would cause all commands to be resent on every poll.
		if err := s.r.box.SentAgain(ctx, s.fence, list); err != nil {
			return err
		}
		if err := s.sendBurst(ctx, messages...); err != nil {
			if possiblyRejected(err) {
				s.r.isolateCommands.start(isolationPeriod)
			}
			return err
		}
	}
}
