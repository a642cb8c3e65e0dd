package relay

import (
	"sync"
	"sync/atomic"
	"time"

	"postrider/outbox"
)

// A broker may refuse a frame that it would accept as single events, because of its size or because it is not JSON. As
// with a poison record, only an experiment tells that from an outage. After consecutive connections have ended with a
// frame first in flight, the next one starts with single events:
//
//	the first gets no PUBACK   an outage or a poison record; frames continue, after that event
//	it is acknowledged         a refusal; the frame's events stay single, and later frames are at most half as large
//
// A second refusal without an acknowledged frame in between leaves only single events. Either limit expires, so that a
// wrong verdict or a corrected broker needs no restart. A frame never goes on probation, and so never becomes a dead letter.
//
// Frames that get a PUBACK and are dropped lead to the same limits; see the types unprovenFrame and drops.

const (
	// failuresOfAcceptedSize replaces failuresBeforeProbation if the broker has acknowledged a frame of about that size.
	// A flaky link is then the likelier cause.
	failuresOfAcceptedSize = 5

	minFallback = 10 * time.Minute // doubles each time the broker refuses again
	maxFallback = 24 * time.Hour

	noFrames = 1 // a size limit that no frame meets
)

// frameRules say which events may be compressed.
type frameRules struct {
	maxBytes     int64 // 0: the broker has no known limit
	branch, upTo int64 // the events of this branch up to this LSN are sent singly
}

func (r frameRules) single(it *outbox.Item) bool {
	return r.maxBytes == noFrames || it.Branch == r.branch && it.LSN <= r.upTo
}

// fallback is the state of that experiment, which outlasts sessions.
type fallback struct {
	mu sync.Mutex
	// current.maxBytes applies before until.
	current frameRules
	until   time.Time
	// period is the duration of the last limit. It is 0 if the broker has since accepted what it refused.
	period time.Duration
	// refused is the size of the last refused frame, and accepted that of the largest that was acknowledged since then.
	refused  int64
	accepted int64
	// failures counts the consecutive connections that ended with a frame first in flight. failed is the size of the last
	// of those frames.
	failures int
	failed   int64
	// suspect is the frame whose events this session sends singly. It is nil outside an experiment.
	suspect *inFlightRecord
	drops   drops

	// anyAcked is true once a frame has had a PUBACK.
	anyAcked                                atomic.Bool
	warnRefusal, warnOfResends, warnOfDrops sync.Once
}

func (b *fallback) rules() frameRules {
	b.mu.Lock()
	defer b.mu.Unlock()

	rules := b.current
	if b.suspect != nil {
		rules.maxBytes = noFrames
	} else if !time.Now().Before(b.until) {
		rules.maxBytes = 0
	}
	return rules
}

// similarOrLarger allows for the varying size of frames with the same number of events.
func similarOrLarger(size, other int64) bool { return 4*size >= 3*other }

// acked notes a PUBACK. If that shows that the broker has refused a frame, acked returns the frame.
func (b *fallback) acked(f *inFlightRecord) (refused *inFlightRecord) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if f.frameEnd != 0 {
		b.anyAcked.Store(true)
		b.watch(f)
		b.accepted = max(b.accepted, f.size)
		if similarOrLarger(f.size, b.failed) {
			b.failures = 0
		}
		if f.size >= b.refused {
			b.period = 0
		}
	}
	if b.suspect == nil {
		return nil
	}

	refused, b.suspect = b.suspect, nil
	b.current.maxBytes = refused.size / 2
	if !time.Now().Before(b.until) {
		b.period = 2 * b.period
	} else if b.accepted == 0 {
		b.current.maxBytes = noFrames
	}

	b.period = min(max(b.period, minFallback), maxFallback)
	b.until = time.Now().Add(b.period)
	b.refused = refused.size
	b.accepted = 0
	return refused
}

// ended notes the end of a connection. first is its first record without a PUBACK, or nil.
func (b *fallback) ended(first *inFlightRecord) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.suspect != nil && first != nil { // the event stays single, in case it is a poison record
		b.suspect = nil
		b.current.branch = first.shipped.Branch
		b.current.upTo = first.shipped.LSN
	}
	if first == nil || first.frameEnd == 0 {
		return
	}

	limit := failuresBeforeProbation
	sizeWasAccepted := b.accepted >= first.size || !first.unproven && similarOrLarger(b.accepted, first.size)
	if sizeWasAccepted {
		limit = failuresOfAcceptedSize
	}
	b.failed = first.size
	b.failures++
	if b.failures >= limit {
		b.failures = 0
		b.suspect = first
		b.current.branch = first.shipped.Branch
		b.current.upTo = first.frameEnd
	}
}

// noteAcked passes a PUBACK to the fallback, and reports a refusal.
func (r *Relay) noteAcked(f *inFlightRecord) {
	if r.o.Batch == 0 || isSkipped(f.delivery) {
		return
	}

	refused := r.fallback.acked(f)
	if refused == nil {
		return
	}

	r.metrics.batchesRefused.Inc()
	r.fallback.warnRefusal.Do(func() {
		r.log.Warn("the broker refuses a batch; sending its events singly, and smaller batches or none for a while",
			"tenant", refused.key.Tenant, "run", refused.key.Run, "bytes", refused.size,
			"hint", "let the broker accept binary payloads of up to 66 KiB on the event topics, or remove --batch")
	})
}

// Only a fold notices a frame that the broker has dropped silently, or that the fold is too old to read. But a fold also
// requests events after a restart of the broker, after an overflow of its queue, and when it is new. Those causes do not
// recur with every frame, or they hit single events too.
//
// So the relay watches one frame at a time, the largest since the last loss:
//
//	a fold requests it                        a loss; the next frame to watch is sent after that request
//	the fold requests the same events again   single events are lost too; the count of losses starts again
//	no request within watchTime               it has arrived; the count starts again
//
// After lossesBeforeFallback, later frames are at most half as large. If those are lost too, only single events remain.

const (
	lossesBeforeFallback = 3
	watchTime            = 10 * time.Minute
)

// drops is the part of fallback that follows the folds' requests.
type drops struct {
	watched  inFlightRecord // its size is 0 if there is none
	losses   int
	lastLoss resend
	period   time.Duration // the duration of the last limit
}

// resend describes the events from LSN from to LSN to, which a fold gets at its request.
type resend struct {
	fold, branch string
	from, to     int64
}

func (a resend) overlaps(b resend) bool {
	return a.fold == b.fold && a.branch == b.branch && a.from <= b.to && b.from <= a.to
}

// expire forgets a watched frame that has arrived.
func (d *drops) expire() {
	if d.watched.size > 0 && time.Since(d.watched.sentAt) > watchTime {
		d.watched = inFlightRecord{}
		d.losses = 0
	}
}

// watch considers an acknowledged frame. The caller holds b.mu.
func (b *fallback) watch(f *inFlightRecord) {
	b.drops.expire()
	predatesLimit := time.Now().Before(b.until) && f.size > b.current.maxBytes
	if f.size > b.drops.watched.size && !predatesLimit {
		b.drops.watched = *f
	}
}

// resent notes a resend. If that limits the frames, it returns the lost frame. delay is Options.Batch.
func (b *fallback) resent(events resend, delay time.Duration) (lost inFlightRecord, limited bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	d := &b.drops
	d.expire()
	if events.overlaps(d.lastLoss) {
		d.losses = 0
	}

	// Only the frame's first event counts. A fold may request the last one while the frame is still queued at the broker.
	lost = d.watched
	if lost.size == 0 || !events.overlaps(resend{events.fold, lost.key.Branch, lost.shipped.LSN, lost.shipped.LSN}) {
		return lost, false
	}
	d.watched = inFlightRecord{}
	d.lastLoss = events
	d.losses++
	if d.losses < lossesBeforeFallback {
		return lost, false
	}

	now := time.Now()
	if now.Sub(b.until) > maxFallback {
		d.period = 0
	}
	b.current.maxBytes = noFrames
	if !now.Before(b.until) {
		b.current.maxBytes = lost.size / 2
		d.period *= 2
	}

	d.period = min(max(d.period, minFallback, 2*delay), maxFallback) // the limit must outlast the wait for a batch
	b.until = later(b.until, now.Add(d.period))
	return lost, true
}

// noteResend passes a resend to the fallback, and reports dropped frames.
func (r *Relay) noteResend(fold, branch string, from, to int64) {
	if !r.fallback.anyAcked.Load() {
		return
	}

	const remedy = "upgrade the fold, raise the broker's message size limit to 66 KiB, or remove --batch"
	r.fallback.warnOfResends.Do(func() {
		r.log.Warn("a fold is missing events; sending them again singly", "fold", fold,
			"hint", "if every batch is lost, "+remedy)
	})

	lost, limited := r.fallback.resent(resend{fold, branch, from, to}, r.o.Batch)
	if !limited {
		return
	}

	r.metrics.batchesRefused.Inc()
	r.fallback.warnOfDrops.Do(func() {
		r.log.Warn("acknowledged batches do not reach a fold; sending smaller batches or none for a while",
			"fold", fold, "tenant", lost.key.Tenant, "run", lost.key.Run, "bytes", lost.size, "hint", remedy)
	})
}
