package relay

import (
	"context"
	"time"

	"postrider/internal/retry"
	"postrider/outbox"
)

// The state of a node with many tenants exceeds the limit for a control message. It is then sent in parts, which differ only
// in their lists of names. The first part is retained, and the others follow it.

// partInterval separates the parts. A fold of an earlier version keeps only the last part, and looks at it once a second.
const partInterval = 2 * time.Second

// firstPart returns the payload of the state's first part, and schedules the others.
func (b *Birth) firstPart(stored outbox.Standing, online bool) []byte {
	parts := b.state(stored, online).Split()
	if len(parts) > 1 {
		b.repeatParts()
	}
	return parts[0].Append(nil)
}

// repeatParts schedules the parts after the first, if there are any. b may be nil.
func (b *Birth) repeatParts() {
	if b != nil {
		b.wantParts.raise()
	}
}

// partsLoop publishes the parts after the first whenever they are scheduled.
func (b *Birth) partsLoop(ctx context.Context, conn Conn) error {
	for b.wantParts.wait(ctx) {
		for i := 1; retry.Sleep(ctx, partInterval) && len(b.yielded) == 0; i++ {
			stored, err := b.box.Standing(ctx)
			if err != nil {
				return err
			}
			parts := b.state(stored, true).Split()
			if i >= len(parts) {
				break
			}
			conn.Publish(b.topic, false, parts[i].Append(nil))
		}
	}
	return nil
}
