package relay

import "time"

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
		d.watched, d.losses = inFlightRecord{}, 0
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
	d.watched, d.lastLoss = inFlightRecord{}, events
	if d.losses++; d.losses < lossesBeforeFallback {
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
