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

// retryLoop retries commands without a receipt until ctx ends.
func (c *commandSender) retryLoop(ctx context.Context, out *sideChannel) error {
	poller := c.box.Poller(commandRetryInterval)
	for delay := time.Duration(0); poller.Wait(ctx, nil, max(delay, commandRetryInterval)); {
		delay = out.resendPause()
		if delay > 0 {
			continue
		}

		err := recovering(func() (err error) {
			delay, err = c.box.UntilUnreceipted(ctx)
			if err != nil {
				return err
			}
			if delay > 0 {
				return nil
			}
			return c.retryDueCommands(ctx, out)
		})()
		if err != nil && ctx.Err() == nil && c.throttle.Allow("repeat") {
			c.log.Warn("resending unreceipted commands failed; will retry", "err", err)
		}
	}
	return nil
}

// retryDueCommands reads and sends one burst at a time, because on a slow link later commands may expire meanwhile.
func (c *commandSender) retryDueCommands(ctx context.Context, out *sideChannel) error {
	for limit := commandRetryBatch; ; {
		// Without isolation, a poison command would make the rest of its burst fail every time.
		if c.isolation.remaining() > 0 {
			limit = 1
		}
		due, _, err := c.dueCommands(ctx, limit)
		if err != nil {
			return err
		}
		if len(due) == 0 {
			return nil
		}

		c.o.Receiver.awaitFirstSubscription(ctx)
		if limit == commandRetryBatch { // yield once per full batch, not before each of many small bursts
			out.yield(ctx)
		}
		if err := c.retryBurst(ctx, out, len(due)); err != nil {
			return err
		}
		limit = min(2*len(due), commandRetryBatch)
	}
}

// retryBurst waits for the link, and only then reads the commands to send. A receipt may have arrived during the wait,
// and a new database under the receiver's name would execute that command again.
func (c *commandSender) retryBurst(ctx context.Context, out *sideChannel, limit int) error {
	out.Lock()
	defer out.Unlock()

	due, messages, err := c.dueCommands(ctx, limit)
	if err != nil {
		return err
	}
	if len(due) == 0 {
		return nil
	}

	// Record the attempt first. Otherwise a full disk would cause all commands to be resent on every poll.
	if err := c.box.SentAgain(ctx, out.fence(), due); err != nil {
		return err
	}

	err = out.sendBurst(ctx, messages)
	if err != nil {
		out.resendFailed()
	}
	if possiblyRejected(err) {
		c.isolation.start(isolationPeriod)
	}
	return err
}

// dueCommands returns as many due commands as fit into one burst, up to limit, and their messages.
func (c *commandSender) dueCommands(
	ctx context.Context, limit int,
) (due []outbox.Unreceipted, messages []message, err error) {
	if due, err = c.box.Unreceipted(ctx, limit); err != nil {
		return nil, nil, err
	}

	for i := range due {
		before := len(messages)
		if u := &due[i]; !u.Over {
			c.exchange.follow(u.ToNode)
			messages = append(messages, message{c.topics.Of(&u.Record), u.AppendCloudEvent(nil)})
		}
		if before > 0 && burstLen(messages) < len(messages) {
			return due[:i], messages[:before], nil
		}
	}
	return due, messages, nil
}
