package retention

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// AppSize measures an app's own tables while the disk is low or the budget is exceeded. That reads all their pages, so it
// has its own goroutine, and is repeated only after an hour or a noticeable change of the database's size.
type AppSize struct {
	store *sqlite.Store
	log   *slog.Logger
	due   chan struct{}

	isShort atomic.Bool  // space was short after the last pass
	text    atomic.Value // the last result of sqlite.DescribeAppSize

	// The time of the last request for a measurement, and the size of the database then. Only observe uses them.
	requestedAt time.Time
	used        int64
}

func newAppSize(store *sqlite.Store, log *slog.Logger) *AppSize {
	return &AppSize{store: store, log: log, due: make(chan struct{}, 1)}
}

// observe notes the result of a pass.
func (a *AppSize) observe(used int64, isShort bool) {
	a.isShort.Store(isShort)
	isCurrent := max(used-a.used, a.used-used) <= a.used/smallShare && time.Since(a.requestedAt) < time.Hour
	if !isShort || isCurrent {
		return
	}

	a.requestedAt = time.Now()
	a.used = used
	select {
	case a.due <- struct{}{}:
	default:
	}
}

// Run measures until ctx ends.
func (a *AppSize) Run(ctx context.Context) {
	var throttle retry.Throttle
	for {
		select {
		case <-a.due:
		case <-ctx.Done():
			return
		}

		start := time.Now()
		text, err := sqlite.DescribeAppSize(ctx, a.store)
		a.text.Store(text)
		if err != nil && ctx.Err() == nil && throttle.Allow("error") {
			a.log.Warn("cannot measure the app's tables", "err", err)
		}
		if text != "" && throttle.Allow("size") {
			a.log.Warn("space is short, and only the app can delete its rows", "detail", text)
		}
		retry.Sleep(ctx, 20*time.Since(start))
	}
}

// Problem names the size of the app's tables while space is short and they are a cause. It is safe for concurrent use.
func (a *AppSize) Problem() string {
	if !a.isShort.Load() {
		return ""
	}
	text, _ := a.text.Load().(string)
	return text
}
