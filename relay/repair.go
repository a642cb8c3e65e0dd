package relay

import (
	"log/slog"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// repairer helps the folds to find and fill the gaps in what they have received. A broker can acknowledge an event and
// still lose it, so a fold sends sync requests for the heads (the last shipped event of each branch) and for ranges of
// missing events. Requests are not stored: a fold that gets no reply repeats its request.
//
// The Receiver passes the requests to handleSync. A session calls prepare, runs replyLoop and announceHeadsLoop, and calls
// announceLastHeads at shutdown.
type repairer struct {
	box      *outbox.Outbox
	topics   record.Topics
	access   *topicAccess
	o        Options
	log      *slog.Logger
	throttle retry.Throttle

	// onResend learns that a fold gets the events of a branch again, from one LSN to another.
	onResend func(fold, branch string, from, to int64)

	syncRequests *syncQueue
	headsSent    sentHeads

	// No heads are sent for a while after the broker has rejected some. announcePause applies only to the heads that no
	// fold has requested.
	headsPause, announcePause cooldown
}

// newRepairer needs o.Receiver.
func newRepairer(
	box *outbox.Outbox, topics record.Topics, o Options, log *slog.Logger, onResend func(string, string, int64, int64),
) *repairer {
	return &repairer{
		box: box, topics: topics, access: o.Receiver.topicAccess(), o: o, log: log, onResend: onResend,
		syncRequests: newSyncQueue(),
	}
}
