package main

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"postrider/durable"
)

// gather runs functions as branches, and waits for all of them. The first failure cancels the others.
func gather[T any](w *durable.Workflow, functions ...func() (T, error)) (results []T, failure error) {
	var futures []*durable.Future[T]
	for _, f := range functions {
		futures = append(futures, durable.Go(w, f))
	}

	for open := slices.Clone(futures); len(open) > 0; {
		i := first(w, open)
		_, err := open[i].Wait()
		open, failure = slices.Delete(open, i, i+1), cmp.Or(failure, err)
		if err != nil {
			for _, f := range open {
				f.Cancel()
			}
		}
	}

	for _, f := range futures {
		result, _ := f.Wait()
		results = append(results, result)
	}
	return results, failure
}

func first[T any](w *durable.Workflow, futures []*durable.Future[T]) int {
	var all []interface{ Done() bool }
	for _, f := range futures {
		all = append(all, f)
	}
	return durable.First(w, all...)
}

// within cancels f after a timeout, which is no error.
func within[T any](w *durable.Workflow, timeout time.Duration, f func() (T, error)) error {
	work := durable.Go(w, f)
	timer := durable.Go(w, func() (nothing, error) { return nil, w.Sleep(timeout) })
	defer timer.Cancel()

	if durable.First(w, work, timer) == 0 {
		_, err := work.Wait()
		return err
	}

	work.Cancel()
	_, err := timer.Wait()
	return err
}

// ignore returns nil instead of one kind of error.
func ignore(err, kind error) error {
	if errors.Is(err, kind) {
		return nil
	}
	return err
}
