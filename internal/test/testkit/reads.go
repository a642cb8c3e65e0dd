package testkit

import (
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"
)

// Reads counts the queries of a store. The zero value is ready.
type Reads struct{ polls, others atomic.Int64 }

// Count is the value for sqlite.Options.BeforeRead.
func (r *Reads) Count(query string) error {
	if strings.HasPrefix(query, "SELECT commit_seq FROM meta") {
		r.polls.Add(1)
	} else {
		r.others.Add(1)
	}
	return nil
}

// During lets d pass in a synctest bubble. It returns the number of polls for changes, and of all other queries.
func (r *Reads) During(d time.Duration) (polls, others int64) {
	synctest.Wait()
	r.polls.Store(0)
	r.others.Store(0)
	<-time.After(d)
	synctest.Wait()
	return r.polls.Load(), r.others.Load()
}
