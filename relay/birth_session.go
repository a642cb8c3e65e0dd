package relay

import (
	"context"

	"postrider/internal/mqtt"
)

// A session calls these methods. Its dial function is Birth.connect, which checks and announces the node's state.

func (b *Birth) check(context.Context) error { return nil }

func (b *Birth) announce(context.Context, Conn, bool) (mqtt.Delivery, error) { return nil, nil }

func (b *Birth) announceLoop(ctx context.Context, conn Conn) error {
	defer b.disconnected()
	return b.run(ctx, conn)
}
