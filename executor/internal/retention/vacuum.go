package retention

import (
	"context"
	"math"
)

// vacuum is shrink without a limit.
func (c *Cleaner) vacuum(ctx context.Context) (more bool, err error) {
	return c.shrink(ctx, math.MaxInt64)
}

// shrink returns a batch of free pages to the file system. It keeps none for reuse beyond maxFileBytes.
func (c *Cleaner) shrink(ctx context.Context, maxFileBytes int64) (more bool, err error) {
	return c.store.Shrink(ctx, maxFileBytes)
}
