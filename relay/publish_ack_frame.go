package relay

import (
	"context"
	"time"
)

// Mosquitto may acknowledge a message above its size limit, drop it, and then disconnect. So the PUBACK of a frame that is
// larger than all earlier ones on its connection counts only if the connection survives: until the next PUBACK, or for
// survivalTime. Otherwise the frame stays pending, and the fallback treats it like one that got no PUBACK.
//
// Only the shipped mark waits. The window moves on, so this costs no throughput.

const survivalTime = 250 * time.Millisecond

// unprovenFrame is such a frame, between its PUBACK and the proof.
type unprovenFrame struct {
	// records has those of the frame, and the skipped ones after it. It is empty if there is no frame.
	records []inFlightRecord
	// survived fires after survivalTime. It is nil if there is no frame, or after it has fired.
	survived <-chan time.Time
}

// includes reports whether f has no PUBACK other than the frame's.
func (u *unprovenFrame) includes(f *inFlightRecord) bool {
	return len(u.records) > 0 && (f.inFrame || isSkipped(f.delivery))
}

// accept adds an acknowledged or skipped record to the batch, unless it must wait for a proof.
func (w *ackWaiter) accept(ctx context.Context, f *inFlightRecord) error {
	if w.unproven.includes(f) {
		w.unproven.records = append(w.unproven.records, *f)
		return nil
	}
	if err := w.acceptUnproven(ctx); err != nil {
		return err
	}

	if f.frameEnd != 0 && f.size > w.largestFrame {
		w.largestFrame, f.unproven = f.size, true
		w.unproven = unprovenFrame{records: []inFlightRecord{*f}, survived: time.After(survivalTime)}
		return nil
	}
	return w.add(ctx, f)
}

func (w *ackWaiter) add(ctx context.Context, f *inFlightRecord) error {
	if !isSkipped(f.delivery) {
		w.s.r.noteAcked(f)
	}
	return w.batch.add(ctx, f)
}

func (w *ackWaiter) acceptUnproven(ctx context.Context) error {
	records := w.unproven.records
	w.unproven = unprovenFrame{}
	for i := range records {
		if err := w.add(ctx, &records[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkSurvival accepts the unproven frame if the connection is still open.
func (w *ackWaiter) checkSurvival(ctx context.Context) error {
	w.unproven.survived = nil
	if w.s.conn.Err() != nil {
		return nil
	}
	return w.acceptUnproven(ctx)
}

// finishUnproven decides about the unproven frame when ackLoop returns.
func (w *ackWaiter) finishUnproven(ctx context.Context) (err error) {
	if w.unproven.survived != nil {
		select {
		case <-w.unproven.survived:
			err = w.checkSurvival(ctx)
		case <-w.s.conn.Lost():
		}
	}

	if len(w.unproven.records) > 0 {
		w.s.firstUnacked = nil // the frame precedes it
	}
	for _, f := range w.unproven.records {
		w.s.markUnacked(f)
	}
	return err
}
