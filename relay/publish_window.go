package relay

import (
	"fmt"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/outbox"
)

const (
	minWindowBytes = 16 << 10 // the window of a new or idle session, about the size of TCP's initial window
	maxWindowBytes = 8 << 20
	queueTime      = time.Second           // how much of the link the window covers beyond a round trip
	rateResolution = 50 * time.Millisecond // PUBACKs within this time are counted together

	readTime     = 250 * time.Millisecond // how much of the link one read of the outbox covers
	minReadBytes = 2 << 10
	maxReadBytes = 1 << 20

	// Measuring the round trip of a full link leaves it idle for one round trip, so it is done rarely.
	remeasureRoundTrips = 40
	minRemeasureDelay   = 10 * time.Second
	// The PUBACK of a large record may show its transfer time and not the round trip, so it counts at most this much.
	maxLargeRoundTrip = 5 * time.Second
)

// byteWindow limits the bytes in flight. A fresh record waits behind all of them, so the limit is only a little more
// than what keeps the link full: minWindowBytes, plus what was acknowledged during the last round trip and queueTime.
// It grows exponentially while the link has spare capacity, and shrinks when the link slows down or is idle.
//
// The round trip is the shortest wait for a PUBACK. Longer waits mean either a queue or a longer path. To tell which,
// the window occasionally closes until nothing is in flight, and the next record measures the round trip again.
type byteWindow struct {
	mu sync.Mutex
	// ceiling bounds the limit, and grows by the size of each acknowledged record.
	ceiling int64
	// A PUBACK last confirmed roundTrip at measuredAt. If that is too long ago, the window is closed.
	roundTrip  time.Duration
	measuredAt time.Time
	closed     bool

	// recent has the PUBACKs that still count, oldest first, and recentBytes is their sum.
	recent      []ackedBytes
	recentBytes int64
}

type ackedBytes struct {
	at    time.Time
	bytes int64
}

// acked counts the PUBACK of f.
func (w *byteWindow) acked(f *inFlightRecord, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()

	wait := now.Sub(f.sentAt)
	if f.size > minWindowBytes {
		wait = min(wait, maxLargeRoundTrip)
	}
	if f.alone || wait < w.roundTrip || w.measuredAt.IsZero() {
		w.roundTrip = wait
	}
	if wait < w.roundTrip+queueTime/2 {
		w.measuredAt = now
	}
	w.closed = now.Sub(w.measuredAt) > max(remeasureRoundTrips*w.roundTrip, minRemeasureDelay)

	if n := len(w.recent); n == 0 || now.Sub(w.recent[n-1].at) >= rateResolution {
		w.recent = append(w.recent, ackedBytes{at: now})
	}
	w.recent[len(w.recent)-1].bytes += f.size
	w.recentBytes += f.size
	w.ceiling = min(w.ceiling+f.size, maxWindowBytes)
}

// fits reports whether size more bytes may be sent. A record of any size fits when nothing is in flight.
func (w *byteWindow) fits(inFlight, size int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	limit := w.limit()
	if inFlight == 0 {
		w.closed = false
		return true
	}
	if w.closed || inFlight+size > w.ceiling {
		return false
	}

	// A large record may follow one of its size. Otherwise the link would be idle for a round trip after each.
	return inFlight+size <= limit || inFlight < min(limit, size+minWindowBytes/2)
}

// readBytes returns how much to read from the outbox: readTime of the link, or more if the window has room for it.
func (w *byteWindow) readBytes(inFlight int64) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()

	room := (w.limit() - inFlight) / 2 // envelopes can double the size of a batch
	return min(max(room, w.carries(readTime), minReadBytes), maxReadBytes)
}

// tooSlowFor reports whether a batch of this size is far more than readBytes would allow now.
func (w *byteWindow) tooSlowFor(size int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.limit() < size && w.carries(queueTime) < size
}

// carries returns how many bytes the link carries in d, at the rate of the recent PUBACKs. The caller holds w.mu.
func (w *byteWindow) carries(d time.Duration) int64 {
	if len(w.recent) == 0 {
		return 0
	}

	elapsed := max(time.Since(w.recent[0].at)+w.roundTrip, rateResolution)
	return int64(float64(w.recentBytes) * d.Seconds() / elapsed.Seconds())
}

// limit forgets old PUBACKs, and returns the window that the others allow. The caller holds w.mu.
func (w *byteWindow) limit() int64 {
	for len(w.recent) > 0 && time.Since(w.recent[0].at) > w.roundTrip+queueTime {
		w.recentBytes -= w.recent[0].bytes
		w.recent = w.recent[1:]
	}
	return minWindowBytes + w.recentBytes
}

// inFlightRecord is a record that was published and awaits its PUBACK.
type inFlightRecord struct {
	shipped outbox.Shipped
	kind    record.Kind
	key     record.BranchKey
	size    int64
	sentAt  time.Time
	// alone is true if no other record was in flight at sentAt.
	alone    bool
	delivery mqtt.Delivery

	// endsRun is true if the record reports that its run is done or has failed.
	endsRun bool
	// forDevice is true if the record is skipped here, because the Device publishes it.
	forDevice bool
	// The first record of a frame has the LSN of the last in frameEnd, and the others have inFrame set.
	frameEnd int64
	inFrame  bool
	// unproven is true if the record starts a frame whose PUBACK did not count at once; see unprovenFrame.
	unproven bool
}

func newInFlightRecord(it *outbox.Item) inFlightRecord {
	return inFlightRecord{
		shipped:  outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded},
		delivery: skippedDelivery{}, // until the record is published
		kind:     it.Kind,
		key:      it.Key,
		endsRun:  it.Type == record.TypeRunDone || it.Type == record.TypeRunFailed,
	}
}

// String describes the record for the log, in case the broker rejects it.
func (f *inFlightRecord) String() string {
	if f == nil {
		return ""
	}
	if f.frameEnd != 0 {
		return fmt.Sprintf("%s/%s batch of records %d to %d, %d bytes",
			f.key.Tenant, f.key.Run, f.shipped.LSN, f.frameEnd, f.size)
	}
	return fmt.Sprintf("%s/%s record %d, %d bytes", f.key.Tenant, f.key.Run, f.shipped.LSN, f.size)
}

// skippedDelivery stands in for an expired, withheld or superseded record, which is not published and needs no PUBACK.
type skippedDelivery struct{}

func (skippedDelivery) Done() <-chan struct{} { return alreadyDone }

func (skippedDelivery) Error() error { return nil }

func isSkipped(d mqtt.Delivery) bool {
	_, skipped := d.(skippedDelivery)
	return skipped
}
