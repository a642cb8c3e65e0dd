package cli

import (
	"context"
	"log/slog"
	"sync"
)

// bufferWarnings returns a logger that buffers warnings until flush, so that a command that then fails prints only its
// error. Other levels pass through.
func bufferWarnings(log *slog.Logger) (buffered *slog.Logger, flush func()) {
	kept := &logBuffer{}
	return slog.New(bufferingHandler{log.Handler(), kept}), kept.flush
}

type logBuffer struct {
	mu    sync.Mutex
	lines []func()
}

func (k *logBuffer) flush() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, line := range k.lines {
		line()
	}
	k.lines = nil
}

type bufferingHandler struct {
	slog.Handler
	buffer *logBuffer
}

func (h bufferingHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level != slog.LevelWarn {
		return h.Handler.Handle(ctx, r)
	}
	h.buffer.mu.Lock()
	defer h.buffer.mu.Unlock()
	h.buffer.lines = append(h.buffer.lines, func() { _ = h.Handler.Handle(ctx, r.Clone()) })
	return nil
}

func (h bufferingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return bufferingHandler{h.Handler.WithAttrs(attrs), h.buffer}
}

func (h bufferingHandler) WithGroup(name string) slog.Handler {
	return bufferingHandler{h.Handler.WithGroup(name), h.buffer}
}
