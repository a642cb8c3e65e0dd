// Package app has a comment "want" with a part of the message on each line that the analyzer must report.
package app

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"postrider/durable"
)

type (
	W   = durable.Workflow
	ctx = context.Context
)

var cache = map[string]int{}

var tool = durable.NewTool("tool", func(_ ctx, m map[string]int) (int, error) {
	for range time.Tick(time.Second) {
		go func() {}()
	}
	return 0, nil
})

func concurrency(w *durable.Workflow, ch chan int) {
	go func() {}() // want go statement
	ch <- 1        // want channel
	_ = <-ch       // want channel
	close(ch)      // want channel
	for range ch { // want channel
	}
	select { // want select statement
	case n := <-ch:
		ch <- n // want channel
	case ch <- 1:
	}
	new(sync.WaitGroup).Go(func() {}) // want WaitGroup
}

func clock(w *W) {
	_ = w.Now().Add(time.Hour).After(time.Unix(0, 0))
	now := time.Now // want time.Now
	durable.Go(w, func() (time.Duration, error) {
		time.Sleep(time.Second)       // want time.Sleep
		return time.Since(now()), nil // want time.Since
	})

	//durablevet:ignore only for the log
	_ = time.Now()
	_ = time.Now() //durablevet:ignore only for the log
	_ = time.Now() // want time.Now
}

var literal = durable.NewWorkflow("literal", func(*W, int) (time.Time, error) {
	return time.Now(), nil // want time.Now
})

type flow struct {
	w     *W
	total int
}

func (f *flow) step() {
	_ = time.Now() // want time.Now
	_, _ = durable.Run(f.w, "add", 0, func(ctx, int) (int, error) {
		f.total++ // want captured variable f
		return 0, nil
	})
}

func (f *flow) fetch(ctx, int) (time.Time, error) { return time.Now(), nil }

func order[M ~map[string]int](w *W, m map[string]int, generic M) {
	for key := range m { // want order of a map
		w.Emit(key, nil)
	}
	for key := range generic { // want order of a map
		w.Emit(key, nil)
	}
	for key := range maps.Keys(m) { // want order of a map
		w.Emit(key, nil)
	}
	w.Emit("keys", slices.Collect(maps.Keys(m))) // want order of a map

	var late []string
	for key := range m { // want order of a map
		late = append(late, key)
	}
	w.Emit("keys", late)
	slices.Sort(late)
}

func sorted(w *W, m map[string]int) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		w.Emit(key, nil)
	}
	for range m {
		w.Emit("item", maps.Collect(maps.All(m)))
	}

	collected := slices.Collect(maps.Keys(m))
	slices.Sort(collected)

	var appended []string
	for key, count := range m {
		if count > 0 {
			appended = append(appended, key)
		}
	}
	if len(appended) > 0 {
		sort.Sort(sort.StringSlice(appended))
	}

	indexed, i := make([]string, len(m)), 0
	for key := range m {
		indexed[i] = key
		i++
	}
	sort.Strings(indexed)
}

type shop struct{ requests int }

func (s *shop) captures(w *W, item struct{ Cents int }, prices map[string]int) (err error) {
	total := 0
	_, err = durable.Run(w, "price", item, func(_ ctx, in struct{ Cents int }) (out int, _ error) {
		own := total
		own, in.Cents, out = own+1, 1, 2
		cache["a"], s.requests = own, 1
		_, _ = json.Marshal(&item)
		for key := range prices {
			go func() { <-time.After(time.Duration(len(key))) }()
		}

		total = 5                      // want captured variable total
		item.Cents++                   // want captured variable item
		prices["a"] = 1                // want captured variable prices
		delete(prices, "a")            // want captured variable prices
		err = nil                      // want captured variable err
		_ = json.Unmarshal(nil, &item) // want captured variable item
		func() { total++ }()           // want captured variable total
		return out, nil
	})

	named := func(ctx, int) (time.Time, error) {
		total = 6 // want captured variable total
		return time.Now(), nil
	}
	_, _ = durable.Run(w, "named", 0, named)

	var helper func(int) time.Time
	helper = func(n int) time.Time {
		if n > 0 {
			return helper(n - 1)
		}
		return time.Now()
	}
	_, _ = once(w, func() time.Time {
		total = 7 // want captured variable total
		return helper(1)
	})

	direct := func(ctx) { _ = time.Now() } // want time.Now
	direct(context.Background())
	return durable.All(w, func() error {
		total = 8
		return nil
	})
}

func once[T any](w *W, f func() T) (T, error) {
	return durable.Run(w, "once", 0, func(ctx, int) (T, error) { return f(), nil })
}

func appWithACounter() durable.Declaration {
	attempts := 0
	return durable.NewWorkflow("w", func(w *W, _ int) (int, error) {
		return durable.Run(w, "count", 0, func(ctx, int) (int, error) {
			attempts++
			return attempts, nil
		})
	})
}

func handler(_ *int, _ *durable.Step, m map[string]int) error {
	for range time.Tick(time.Second) {
	}
	return nil
}
