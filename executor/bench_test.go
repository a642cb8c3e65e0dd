package executor

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/internal/sqlite"
)

// feed stores the inputs of one round.
func feed(b *testing.B, s *sqlite.Store, runs, inputs int) {
	b.Helper()
	var next atomic.Int64
	var wg sync.WaitGroup
	for range 128 {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(inputs); i = next.Add(1) {
				in := Input{Tenant: "d", Agent: "a", Run: fmt.Sprint("r", i%int64(runs)), Type: "t", Data: []byte(`{"go":1}`), Source: "cli"}
				if _, err := Submit(context.Background(), s, in); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	if wg.Wait(); b.Failed() {
		b.FailNow()
	}
}
