package httpapi

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	weighted "golang.org/x/sync/semaphore"
)

// bodyQueue limits the bytes of the large bodies in one stage of their requests. It admits them in order of arrival.
type bodyQueue struct{ bytes *weighted.Weighted }

func newBodyQueue(capacity int64) bodyQueue { return bodyQueue{weighted.NewWeighted(capacity)} }

// enter waits until n bytes are free. The problem is a 503.
func (q bodyQueue) enter(ctx context.Context, n int64) (leave func(), _ *Problem) {
	ctx, cancel := context.WithTimeout(ctx, bodyQueueTimeout)
	defer cancel()

	if q.bytes.Acquire(ctx, n) != nil {
		return func() {}, unavailable(reasonFlood, time.Second, "too many large request bodies are in flight")
	}
	return func() { q.bytes.Release(n) }, nil
}

// bodyBudget limits the memory for the bodies of inputs: as sent, decompressed and converted to JSON.
//
// Large bodies also pass two queues, which keep them from using the whole budget. A request enters each queue at most
// once, and uploads first, so requests cannot deadlock. No request in decoding waits for its client.
type bodyBudget struct {
	limit             int64
	used              atomic.Int64
	uploads, decoding bodyQueue
}

func newBodyBudget(limit int64) *bodyBudget {
	return &bodyBudget{limit: limit, uploads: newBodyQueue(maxUploading), decoding: newBodyQueue(maxDecoding)}
}

// reservation is one request's share of a bodyBudget.
type reservation struct {
	budget *bodyBudget
	size   int64
	leave  []func() // has a function for each queue that the request has entered
}

// grow reserves n more bytes without waiting.
func (m *reservation) grow(n int64) *Problem {
	b := m.budget
	if b.used.Add(n) > b.limit {
		b.used.Add(-n)
		return unavailable(reasonFlood, time.Second, "more than %d bytes of request bodies are in flight", b.limit)
	}
	m.size += n
	return nil
}

// awaitUpload waits until a body of that size may be read, and grows the reservation to that size.
func (m *reservation) awaitUpload(ctx context.Context, size int64) *Problem {
	if size > smallBody {
		if p := m.enter(ctx, m.budget.uploads, size); p != nil {
			return p
		}
	}
	return m.grow(size - m.size)
}

// awaitDecoding waits until a body of that size, after decompression, may be decompressed, converted and stored.
func (m *reservation) awaitDecoding(ctx context.Context, size int64) *Problem {
	if size <= smallBody {
		return nil
	}
	return m.enter(ctx, m.budget.decoding, size+maxConvertedSize(size))
}

func (m *reservation) enter(ctx context.Context, q bodyQueue, n int64) *Problem {
	leave, p := q.enter(ctx, n)
	m.leave = append(m.leave, leave)
	return p
}

func (m *reservation) release() {
	m.budget.used.Add(-m.size)
	for _, leave := range m.leave {
		leave()
	}
}

// ReserveBody waits until there is memory for the body of an admin request, of which the caller reads at most limit
// bytes. Call release once, when the body is no longer in use. The problem is a 503.
func (a *Access) ReserveBody(r *http.Request, limit int64) (release func(), _ *Problem) {
	size := min(limit, maxAdminBodies)
	if r.ContentLength >= 0 {
		size = min(size, r.ContentLength)
	}

	if size <= smallAdminBody {
		return func() {}, nil
	}
	return a.bodies.enter(r.Context(), size)
}
