package relay

import (
	"fmt"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/outbox"
)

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
