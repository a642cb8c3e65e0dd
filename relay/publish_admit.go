package relay

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/outbox"
)

// admit waits until p may be published. If it returns false without an error, p and the rest of the batch stay pending,
// and are read again.
//
// A wait here delays every branch, so it must be short or concern the whole connection. A record that must wait while the
// other branches ship is left out by the outbox instead; the package comment says where.
func (s *session) admit(ctx context.Context, p *publication) (admitted bool, err error) {
	first := &p.items[0]

	s.giveWay(p)
	s.awaitReceiver(ctx, first)
	s.r.health.publisher.Beat()
	p.order, err = s.awaitTopicOrder(ctx, first)
	if err != nil {
		return false, unlessStopping(ctx, err)
	}
	if !s.awaitWindow(ctx, len(p.items), p.size) {
		return false, nil
	}

	// The checks come after all waits. So at most one publication, the one being sent at that moment, escapes a rewind.
	if err := s.checkSequence(first); err != nil {
		return false, err
	}
	rewound, err := s.watch.Rewound(ctx)
	if err != nil {
		return false, unlessStopping(ctx, err)
	}
	if rewound {
		return false, nil
	}

	var expiryKnown bool // false if the clock was set after the read, or is not yet synchronized
	p.expired, expiryKnown = s.r.box.CheckExpiry(first)
	linkHasSlowed := p.index > 0 && s.window.tooSlowFor(p.batchBytes) // the rest would delay fresh records
	return expiryKnown && !linkHasSlowed && ctx.Err() == nil, nil
}

// unlessStopping returns err, or nil if the end of ctx may have caused it.
func unlessStopping(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// giveWay lets steps run. Otherwise paho and publishLoop keep the processor between them.
func (s *session) giveWay(p *publication) {
	if p.index%16 == 15 || len(p.items) > 1 {
		s.r.box.GiveWay()
	}
}

// checkSequence returns an error unless a record follows the last one that was published on its branch. An acknowledgement
// advances the shipped mark past all lower LSNs, so a record missing from the sequence would be lost.
func (s *session) checkSequence(it *outbox.Item) error {
	if last, ok := s.lastPublished[it.Branch]; ok && it.LSN != last+1 {
		return fmt.Errorf("record %d of branch %s is out of sequence: the previous record was %d",
			it.LSN, it.Key.Branch, last)
	}
	return nil
}

// awaitReceiver delays a command or a message for the devices until the receiver has subscribed, so that no answer is lost.
// With a Device, only its publisher waits for a message.
func (s *session) awaitReceiver(ctx context.Context, it *outbox.Item) {
	switch {
	case it.Kind == record.Command:
		s.r.o.Receiver.awaitFirstSubscription(ctx)
	case it.Kind == record.Message && s.r.device == nil:
		s.receiverLate = s.r.o.Receiver.awaitSubscription(ctx, s.receiverLate)
	}
}

// awaitWindow waits until a message of size bytes with n records fits into the window. It returns false if ctx ends first.
func (s *session) awaitWindow(ctx context.Context, n int, size int64) bool {
	full := func() bool { return len(s.slots)+n > cap(s.slots) || !s.window.fits(s.inFlightBytes.Load(), size) }
	if !full() {
		return true
	}

	s.r.health.waitingForAcks.Store(true)
	fits := s.waitWhile(ctx, full)
	s.r.health.publisher.Beat()
	s.r.health.waitingForAcks.Store(false)
	return fits
}

// waitWhile waits until a PUBACK or its commit makes blocked false. It returns false if ctx ends first.
func (s *session) waitWhile(ctx context.Context, blocked func() bool) bool {
	for blocked() {
		select {
		case <-s.windowFreed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}
